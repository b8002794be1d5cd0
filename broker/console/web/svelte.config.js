import { vitePreprocess } from '@sveltejs/vite-plugin-svelte'

/** The file that each scope class belongs to. */
const owners = new Map()

/** Names the class that scopes a component's styles, in less than half of the default's length. */
function cssHash({ hash, filename }) {
  const name = `_${hash(filename).slice(-4)}`
  const owner = owners.get(name) ?? filename
  if (owner !== filename) throw new Error(`${owner} has the same scope class: rename ${filename}`)

  owners.set(name, filename)
  return name
}

export default {
  preprocess: vitePreprocess(),
  // Each option makes the bundle smaller. `runes` leaves out the legacy runtime.
  compilerOptions: { runes: true, discloseVersion: false, cssHash },
}
