// Directional overrides in users' text could make `txt.exe` read as `exe.txt`.
const CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g

function escape(node: Node) {
  if (node.textContent!.search(CONTROLS) < 0) return
  if (!(node instanceof Text)) return node.childNodes.forEach(escape)
  node.data = node.data.replace(CONTROLS, (one) => `\\u${one.charCodeAt(0).toString(16)}`)
}

/** Shows these characters as escapes in all text of the page. The values of inputs stay exact. */
export function escapeBidiControls(root: Element) {
  new MutationObserver((changes) => {
    for (const { type, target, addedNodes } of changes) {
      if (type === 'characterData') escape(target)
      else addedNodes.forEach(escape)
    }
  }).observe(root, { childList: true, characterData: true, subtree: true })
}
