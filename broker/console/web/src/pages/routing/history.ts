// The kept versions of a subscription or admission, joined with the deployments that explain them.
import { call, type Schemas } from '../../api/client'
import { routes, type Target } from '../../pipeline'
import { listChanges } from '../change/list'

type Change = Schemas['RoutingChange']
type Deployment = Schemas['Deployment']

export interface Entry extends Omit<Schemas['Version'], 'timers'> {
  /** The deployment that introduced it, if the history still has that. */
  origin?: Deployment
  /** Its rollback, if that is how it ended. */
  rollback?: Schemas['DeploymentEnd']
}

export interface History {
  /** Newest first, as are the deployments. */
  versions: Entry[]
  deployments: Deployment[]
  /** The change that made the latest deployment, if one did. */
  change?: Change
}

/** The first deployment of the newest rollout of a version. Each step of a canary is one. */
function originOf(number: number, deployments: Deployment[]): Deployment | undefined {
  // A rollback deploys a version too, but its author and reason belong to the one that it ends.
  const isRollback = (at: number) => deployments[at + 1]?.state === 'rolled_back'
  let at = deployments.findIndex((one, at) => one.version === number && !isRollback(at))
  while (at >= 0 && deployments[at + 1]?.version === number && !isRollback(at + 1)) at += 1
  return deployments[at]
}

/** Removes the reason that the broker records for a rollback without one. */
const given = <T extends { reason?: string }>(entry: T): T =>
  entry.reason === 'rollback' ? { ...entry, reason: undefined } : entry

/** Takes the reason from the change that ended with an entry: only that has the guard's reason. */
function explained<T extends { at: string; reason?: string }>(entry: T, changes: Change[]): T {
  const end = changes.find(({ ended }) => ended?.at === entry.at)?.ended
  return given({ ...entry, reason: end?.reason ?? entry.reason })
}

export async function historyOf(target: Target, signal: AbortSignal): Promise<History> {
  const { base, path } = routes(target)
  const [{ items }, { items: all }, listed] = await Promise.all([
    call('get', `${base}/versions`, { path, signal }),
    call('get', `${base}/deployments`, { path, signal }),
    listChanges(signal).catch(() => []),
  ])

  const name = [target.topic, target.subscription?.name].filter(Boolean).join('/')
  const names = (change: Change) => change.members.some((member) => member.name === name)
  // A list has only the first members of a change.
  const changes = listed.filter(
    (change) => names(change) || change.member_count > change.members.length,
  )

  const deployments = all.map((one) => ({
    ...explained(one, changes),
    ended: one.ended && explained(one.ended, changes),
  }))
  const versions = items.map((version) => {
    const last = deployments.find((one) => one.version === version.number)
    const rollback = version.state === 'rolled_back' ? last?.ended : undefined
    return { ...version, origin: originOf(version.number, deployments), rollback }
  })

  const change = changes.find((change) =>
    change.state === 'running' ? names(change) : (change.ended ?? change.opened).at === all[0]?.at,
  )
  return { versions, deployments, change }
}

export const numberOf = (history: History | undefined, state: Schemas['VersionState']) =>
  history?.versions.find((one) => one.state === state)?.number

/** The version that the latest deployment ended, whose results may be wrong, and when it began. */
export function replaced({ versions, deployments }: History): { number?: number; since?: string } {
  const [latest, before] = deployments
  const number = before?.state === 'rolled_back' ? before.version : latest?.previous_version
  return { number, since: versions.find((one) => one.number === number)?.origin?.at }
}
