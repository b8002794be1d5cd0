// The list of changes. The first page needs it, so this module imports little.
import { call, type Problem, type Schemas } from '../../api/client'
import { SHOWN_MAX } from '../../figures'

type Change = Schemas['RoutingChange']

/** The kept changes, newest first. */
export async function listChanges(signal: AbortSignal): Promise<Change[]> {
  try {
    return (await call('get', '/v1/changes', { query: { limit: SHOWN_MAX }, signal })).items
  } catch (problem) {
    if ((problem as Problem).code === 'upgrade_first') return []
    throw problem
  }
}

export function memberNames({ members, member_count }: Change): string {
  const names = members.map((member) => member.name).join(', ')
  return member_count > members.length ? `${names} +${member_count - members.length}` : names
}
