export { Client, Queue, Topic } from './client.js'
export type { Receipts } from './client.js'
export {
  AuthError, BadAddressError, BufferFullError, CertificateError, ClosedError,
  EarlierEventFailedError, HandlersStuckError, LeaseLostError, MillraceError, NotFoundError,
  OutcomeUnknownError, QueueFullError, RateLimitedError, RefusedError, TooLargeError,
  UnavailableError,
} from './errors.js'
export { Message } from './events.js'
export type { Accepted, CloudEvent, DeadLetter, EventOptions, MessageOptions } from './events.js'
export { Reject, Retry, type BatchHandler, type Handler } from './handler.js'
export { RawJson, type Codec } from './json.js'
export type { Counts } from './judge.js'
export type { Logger } from './log.js'
export type { BatchOptions, ClientOptions, WorkOptions } from './options.js'
export type { Report } from './producer.js'
export type { ReceiveOptions } from './receive.js'
export type { RequestOptions } from './request.js'
export type { FlushOptions } from './session.js'
export { Worker } from './worker.js'
