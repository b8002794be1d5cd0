// What a timeline says in short, and the words for one of its steps or for an exit.
import type { Schemas } from '../../api/client'
import { language, time } from '../../language.svelte'
import { historyText } from '../../text/history'

type Timeline = Schemas['Timeline']
type Step = Schemas['TimelineStep']

/** The steps after which the message is still in some queue. */
const PASSING = ['delivered', 'resent', 'dead_lettered', 'redriven']

export const isPresent = ({ step }: Step) => ['ready', 'delayed', 'leased'].includes(step)

/** Whether each message of the event is accounted for. */
export const isKnown = ({ steps }: Timeline) => steps.every(({ step }) => step !== 'unknown')

/** The name of a step or an outcome. A newer broker may have more of them. */
export function stepName(step: string): string {
  const names: Record<string, string> = historyText().steps
  return names[step] ?? step
}

/** Formats `Dead-lettered to billing-dead: too many receives`. */
export function describe({ step, to, reason }: Step): string {
  const text = historyText()
  const what = to ? text.movedTo(step, to) : stepName(step)
  return reason ? text.because(what, language.text.queues.deaths[reason]) : what
}

export function whyUnknown({ gap, history_since }: Timeline): string {
  const text = historyText().gaps
  if (gap === 'before_history') return text.before_history(history_since && time(history_since))
  return text[gap ?? 'none'] ?? text.incomplete
}

export interface Answer {
  words: string
  tone: 'good' | 'warn' | 'bad' | 'muted'
}

/** How the event's stay has ended. `letterQueues` are those in which it waits as a dead letter. */
export function answerOf(timeline: Timeline, letterQueues: string[]): Answer {
  const text = historyText().answers
  const { queue, steps } = timeline

  const present = steps.filter(isPresent)
  const letter = present.find((step) => letterQueues.includes(step.queue ?? ''))
  if (letter) return { words: text.dead(letter.queue!), tone: 'bad' }
  if (!isKnown(timeline)) return { words: text.unknown, tone: 'warn' }
  if (present[0]) return { words: text.waiting(present[0].queue ?? queue), tone: 'muted' }

  // A resend supersedes the earlier ends. A split event has several, which need not agree.
  const lastResend = steps.findLastIndex(({ step }) => step === 'resent')
  const ends = steps.slice(lastResend + 1).filter(({ step }) => !PASSING.includes(step))
  const last = ends.at(-1)
  if (!last?.at) return { words: text.unknown, tone: 'warn' }
  const isSame = (end: Step) => end.step === last.step && end.queue === last.queue
  if (!ends.every(isSame)) return { words: text.mixed, tone: 'warn' }

  // An ack in a dead-letter queue does not mean that this queue's consumer has done the work.
  const elsewhere = last.queue === queue ? undefined : last.queue
  const isProcessed = last.step === 'acknowledged' && !elsewhere
  const words = text.ended(stepName(last.step), time(last.at), elsewhere)
  return { words, tone: isProcessed ? 'good' : 'warn' }
}
