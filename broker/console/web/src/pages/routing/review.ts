// Asks the broker for its verdict on an edit, and starts the rollout that it has chosen.
import { call, Problem, type Schemas } from '../../api/client'
import { label, routes, type Target } from '../../pipeline'
import { whenFree } from '../../rehearsal.svelte'
import { dryRun } from '../../rights.svelte'
import { traitsOf } from '../../traits'
import { COMPILING, permissions } from '../plugin/catalog'
import { requestOf } from './draft.svelte'
import { established, fieldsOf, putOf, type Routing } from './version'
import type { Options, Wish } from './wish.svelte'

type Verdict = Schemas['ChangeVerdict']

export interface Review {
  /** Absent below format 6, where the user chooses the rollout. */
  verdict?: Verdict
  objections: Schemas['Remark'][]
  isStateful: boolean
}

const nameOf = ({ topic, subscription }: Target) => ({ topic, subscription: subscription?.name })

/** Makes a dry run of one request, and throws its refusal. */
async function check(body: object, signal: AbortSignal) {
  const response = await whenFree(() => dryRun(body, signal, COMPILING), signal)
  const refusal = response.results[0]?.problem
  if (refusal) throw new Problem(refusal.status, refusal.code, refusal.detail, '', refusal.errors)
  return response
}

/** Reviews a version. Throws if the broker would refuse it. */
export async function review(
  target: Target,
  routing: Routing,
  wish: Wish,
  signal: AbortSignal,
): Promise<Review> {
  const requests = [putOf(target, routing)]
  const members = [{ ...nameOf(target), ...wish.request }]
  try {
    const verdict = (await check({ plan: true, requests, review: { members } }, signal)).verdict!
    return { verdict, objections: verdict.objections, isStateful: verdict.members[0]!.stateful }
  } catch (problem) {
    if ((problem as Problem).code !== 'upgrade_first') throw problem
  }

  await check({ requests }, signal)
  const plugins = [...target.stages, ...routing.plugins].map((stage) => label([stage]))
  const { isStateful } = await traitsOf(plugins, signal)

  const added = await permissions(target, routing.plugins, routing.to)
  const accept = added.filter((permission) => !wish.accept.includes(permission))
  const consent = { code: 'consent_needed' as const, member: 0, detail: '', accept }
  return { objections: accept.length > 0 ? [consent] : [], isStateful }
}

/** The rollout of an edit that cannot be undone, and so must be a deployment. */
function irreversibleRollout({ members: [member] }: Verdict) {
  const { state, adopt_timers } = member!.rollout?.options ?? {}
  const takesOver = (state ?? 'keep') !== 'keep' || adopt_timers
  return member!.apart || takesOver ? member!.rollout : undefined
}

export const rolloutOf = (verdict: Verdict) => irreversibleRollout(verdict) ?? verdict.rollout

/** No deployment can carry `unmatched`. */
export const changesUnmatched = (target: Target, routing: Routing) =>
  !routing.unmatched !== !target.subscription?.unmatched

export function deploy(target: Target, routing: Routing, options: Options, reason?: string) {
  const { base, path } = routes(target)
  const body = { ...requestOf(routing, [established(target)]), ...options, reason }
  const headers = { 'if-match': `"${target.version}"` }
  return call('post', `${base}/deployments`, { path, body, headers, patience: COMPILING })
}

/** Switches at once, as every format can. */
export function overwrite(target: Target, routing: Routing) {
  const { base, path } = routes(target)
  const body = fieldsOf(target, routing)
  return call('put', base, { path, before: target.resource, body, patience: COMPILING })
}

export async function start(target: Target, routing: Routing, verdict: Verdict, reason?: string) {
  const own = verdict.members[0]!.rollout
  if (irreversibleRollout(verdict)) return deploy(target, routing, own!.options, reason)

  // It names no project, so that `millrace plan` shows the edit as drift.
  const body = {
    members: [{ ...nameOf(target), config: putOf(target, routing).body, version: target.version }],
    rollout: verdict.rollout.options,
    hand_over: verdict.hand_over.map((name) => {
      const [topic, subscription] = name.split('/')
      return { topic, subscription }
    }),
    reason,
  }
  try {
    return await call('post', '/v1/changes', { body, patience: COMPILING })
  } catch (problem) {
    // A topic has one open change, but a deployment can run beside it.
    if ((problem as Problem).code !== 'change_open' || !verdict.self_contained) throw problem
    return deploy(target, routing, own!.options, reason)
  }
}
