import './app.css'
import './theme.svelte'

import { mount } from 'svelte'

import App from './App.svelte'
import { escapeBidiControls } from './bidi'
import { language } from './language.svelte'

// The words are there first, or the page would begin in another language. Without them it is shown
// in English.
void language.ready
  .catch(() => undefined)
  .then(() => mount(App, { target: document.getElementById('app')! }))

escapeBidiControls(document.body)
