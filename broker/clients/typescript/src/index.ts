export { Client, Queue, Topic } from './client.js'
export type { ReceiveOptions, Receipts, RequestOptions } from './client.js'
export {
  AuthError, BadAddressError, BufferFullError, CertificateError, ClosedError,
  EarlierEventFailedError, HandlersStuckError, LeaseLostError, MillraceError, NotFoundError,
  OutcomeUnknownError, QueueFullError, RateLimitedError, RefusedError, TooLargeError,
  UnavailableError,
} from './errors.js'
export { Message } from './events.js'
export type { Accepted, CloudEvent, DeadLetter, EventOptions } from './events.js'
export { Reject, Retry, type Handler } from './handler.js'
export { RawJson } from './json.js'
export type { Logger } from './log.js'
export type { ClientOptions, WorkOptions } from './options.js'
export { Worker } from './worker.js'
