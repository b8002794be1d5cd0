// The errors of the library, and how the broker's problem documents map to them.

interface Details {
  code?: string
  pointer?: string
  status?: number
  requestId?: string
  retryAfterSeconds?: number
  cause?: unknown
}

/** The base of all errors. `status` and `requestId` are undefined if there was no response. */
export class MillraceError extends Error {
  protected static readonly code: string = 'error'
  /** The name as a literal, which survives a minifier. */
  protected static readonly label: string = 'MillraceError'
  /** The broker's error code, or one of the library's. */
  readonly code: string
  /** The field, header or parameter that the broker refused, such as `/delay_seconds`. */
  readonly pointer?: string
  readonly status?: number
  readonly requestId?: string
  /** How long the broker asked to wait. */
  readonly retryAfterSeconds: number
  /** @internal Whether another attempt may succeed. */
  transient = false
  /** @internal Whether the attempt may have had an effect. */
  inDoubt = false
  /** @internal Whether the node was silent for too long. */
  timedOut = false

  constructor(detail: string, details: Details = {}) {
    const { code = new.target.code, requestId, cause } = details
    super(`${code}: ${detail}${requestId ? ` (request ${requestId})` : ''}`, cause ? { cause } : {})
    // An application's own subclass is named after itself.
    this.name = Object.hasOwn(new.target, 'label') ? new.target.label : new.target.name
    this.code = code
    this.pointer = details.pointer
    this.status = details.status
    this.requestId = requestId
    this.retryAfterSeconds = details.retryAfterSeconds ?? 0
    // Until the stack is read, V8 keeps its functions, whose closures hold a request's bytes.
    void this.stack
  }
}

/** A URL is invalid, or what answers there is not a Millrace broker. */
export class BadAddressError extends MillraceError {
  protected static override label = 'BadAddressError'
  protected static override code = 'bad_address'
  /** @internal Whether the request was sent, and its response was not HTTP. */
  isGarbled = false
}
/** A certificate cannot be read, or the client or the broker does not trust the other's. */
export class CertificateError extends MillraceError {
  protected static override label = 'CertificateError'
  protected static override code = 'bad_certificate'
}
/** The token is missing or invalid, or lacks a permission. */
export class AuthError extends MillraceError {
  protected static override label = 'AuthError'
  protected static override code = 'bad_token'
}
/** No node could be reached, or none could serve the request. It had no effect. */
export class UnavailableError extends MillraceError {
  protected static override label = 'UnavailableError'
  protected static override code = 'unreachable'
  /** @internal */
  override transient = true
}
/** The request may have taken effect. Repeating it as a new request can make a duplicate. */
export class OutcomeUnknownError extends MillraceError {
  protected static override label = 'OutcomeUnknownError'
  protected static override code = 'outcome_unknown'
}
/** The broker refused the request or the event, and `code` says why. */
export class RefusedError extends MillraceError {
  protected static override label = 'RefusedError'
}
/** The topic, queue or other resource does not exist. */
export class NotFoundError extends RefusedError {
  protected static override label = 'NotFoundError'
}
/** The event or request is too large. */
export class TooLargeError extends RefusedError {
  protected static override label = 'TooLargeError'
}
/** A queue stayed full until the client's timeout. */
export class QueueFullError extends RefusedError {
  protected static override label = 'QueueFullError'
}
/** A rate limit or quota lasts longer than the client's timeout. */
export class RateLimitedError extends RefusedError {
  protected static override label = 'RateLimitedError'
}
/** The leases of `receipts` have ended. The other messages of the call were settled. */
export class LeaseLostError extends RefusedError {
  protected static override label = 'LeaseLostError'
  receipts: readonly string[] = []
}
/** The event was not stored, since it would have overtaken a failed event with its key. */
export class EarlierEventFailedError extends MillraceError {
  protected static override label = 'EarlierEventFailedError'
  protected static override code = 'earlier_event_failed'
}
/** The application keeps publishing without awaiting the results or `client.ready()`. */
export class BufferFullError extends MillraceError {
  protected static override label = 'BufferFullError'
  protected static override code = 'buffer_full'
}
/** Handlers that ignore their signal occupy the whole worker. */
export class HandlersStuckError extends MillraceError {
  protected static override label = 'HandlersStuckError'
  protected static override code = 'handlers_stuck'
}
/** The client is closed. */
export class ClosedError extends MillraceError {
  protected static override label = 'ClosedError'
  protected static override code = 'closed'
}

export interface Problem {
  code: string
  status: number
  detail?: string
  pointer?: string
  /** All problems, of which the first is this one. */
  errors?: Pick<Problem, 'detail' | 'pointer'>[]
}

const KINDS = new Map<string | number, typeof MillraceError>([
  ['queue_full', QueueFullError],
  ['too_many_wrong_tokens', AuthError],
  [401, AuthError],
  [403, AuthError],
  [404, NotFoundError],
  [413, TooLargeError],
  [429, RateLimitedError],
])

/** The error of a response, or of one event in it. */
export function fromProblem(problem: Problem, from: Details): MillraceError {
  const { code, status, pointer, errors } = problem
  const detail = [problem, ...(Array.isArray(errors) ? errors.slice(1) : [])]
    .map((it) => (it.detail ?? '') + (it.pointer ? ` (at ${it.pointer})` : ''))
    .join('; ')
  const Other = status >= 500 ? UnavailableError : RefusedError
  const Kind = KINDS.get(code) ?? KINDS.get(status) ?? Other
  const error = new Kind(detail, { ...from, code, status, pointer: pointer || undefined })
  error.transient = Kind !== AuthError && (status === 408 || status === 429 || status >= 500)
  error.inDoubt = status >= 500 && status !== 503 && status !== 507
  return error
}

/** The final error of a request of which an attempt may have taken effect. */
export function outcomeUnknown(cause: MillraceError): OutcomeUnknownError {
  const detail = `the request may have taken effect; it ended with ${cause.message}`
  const error = new OutcomeUnknownError(detail, { status: cause.status, cause })
  // Set afterwards, since the cause's message names the request already.
  return Object.assign(error, { requestId: cause.requestId })
}

/** A new error, since the events of a request may share one. */
export function withBase64Hint(original: TooLargeError): TooLargeError {
  const { code, status, pointer, requestId, message } = original
  const hint = 'bytes travel as base64, so about 768 KiB of them fill 1 MiB'
  const error = new TooLargeError(`${message.slice(code.length + 2)}; ${hint}`, { code, status })
  return Object.assign(error, { pointer, requestId })
}

/** Narrows what was caught, and passes on anything else, such as the reason of an abort. */
export function assertOurs(error: unknown): asserts error is MillraceError {
  if (!(error instanceof MillraceError)) throw error
}
