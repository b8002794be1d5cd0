// Who looks, and what the whole page shares.
import { forget } from './past.svelte'

const KEY = 'millrace.session'
const ACCOUNT = 'millrace.account'

/** The account that every broker has. */
export const DEFAULT_ACCOUNT = '000000000000'

class Session {
  /**
   * What requests show beside a cookie that no page can read, which has the token; empty on a broker
   * that wants none.
   */
  key = $state(localStorage.getItem(KEY) ?? '')
  /** The account that requests are about; empty for that of the token. */
  account = $state(sessionStorage.getItem(ACCOUNT) ?? '')
  /** Whether the broker has refused the token, or the lack of one. */
  isRefused = $state(false)
  /** Grows with each change that this page makes: what is shown is asked for again. */
  changes = $state(0)

  constructor() {
    // Somebody signs in or out in another tab.
    window.addEventListener('storage', (event) => {
      if (event.key === KEY) this.take(event.newValue ?? '')
    })
  }

  private take(key: string) {
    this.key = key
    this.isRefused = false
  }

  signIn(key: string) {
    this.take(key)
    if (key) localStorage.setItem(KEY, key)
    else localStorage.removeItem(KEY)
  }

  /** Works in another account from now on. */
  enter(account: string) {
    forget()
    this.account = account
    if (account) sessionStorage.setItem(ACCOUNT, account)
    else sessionStorage.removeItem(ACCOUNT)
    this.changes += 1
  }

  signOut() {
    this.signIn('')
    this.enter('')
  }

  refuse() {
    this.isRefused = true
  }
}

export const session = new Session()
