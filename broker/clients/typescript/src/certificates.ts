// The PEM files of a client, which may be renewed while it runs.

import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createSecureContext, type SecureContext } from 'node:tls'
import { CertificateError } from './errors.js'

type Files = Partial<Record<'ca' | 'cert' | 'key', string>>

export class Certificates {
  context!: SecureContext
  readonly #files: Files
  #loaded?: string

  constructor(files: Files) {
    if (files.key && !files.cert) throw new CertificateError('`key` requires `cert`')
    this.#files = files
    this.reload()
  }

  /** Returns whether the files have changed. If it throws, the previous context stays. */
  reload(): boolean {
    const [ca, cert, key] = (['ca', 'cert', 'key'] as const).map((option) => {
      const file = this.#files[option]
      return file ? loading(`\`${option}\``, () => readPem(file)) : undefined
    })
    const contents = [ca, cert, key].join()
    if (contents === this.#loaded) return false
    // The context would silently accept a file without certificates.
    if (ca) loading('`ca`', () => new X509Certificate(ca))
    const create = () => createSecureContext({ ca, cert, key: key ?? cert })
    this.context = loading(key ? '`cert` or `key`' : '`cert`', create)
    this.#loaded = contents
    return true
  }
}

/** OpenSSL would accept the first certificates of a half-written file. */
function readPem(file: string): string {
  const text = readFileSync(file, 'utf8')
  const blocks = text.split('-----BEGIN ').slice(1)
  if (blocks.length && blocks.every((it) => /-----END [^-]+-----/.test(it))) return text
  throw Object.assign(new Error(), { code: 'it is incomplete, or not PEM' })
}

function loading<T>(option: string, load: () => T): T {
  try {
    return load()
  } catch (error) {
    // Only the code: the message would quote a key that was passed in place of a file's name.
    const { code } = error as NodeJS.ErrnoException
    throw new CertificateError(`cannot load the PEM file that ${option} names: ${code}`)
  }
}
