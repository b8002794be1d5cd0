<script lang="ts" module>
  export const PLUGIN_REDO = '/v1/topics/{topic}/subscriptions/{subscription}/redo'
</script>

<script lang="ts">
  // Follows a `millrace plugin redo`, which runs on the broker, and can stop it.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { live } from '../../live.svelte'
  import { redoText } from '../../text/redo'
  import Refusal from '../../ui/Refusal.svelte'
  import Result from './Result.svelte'

  interface Props {
    path: { topic: string; subscription: string }
    /** Its state when it was found. */
    found: Schemas['RedoTask']
  }

  let { path, found }: Props = $props()

  const text = $derived(redoText().plugin)
  const polled = live((signal) => call('get', PLUGIN_REDO, { path, signal }))
  const task = $derived(polled.data ?? found)
  const stopping = new Deed()
  const problem = $derived(stopping.problem ?? polled.problem)
  const stop = (): Promise<boolean> => stopping.run(() => call('delete', PLUGIN_REDO, { path }))
</script>

<p>{text.states[task.state]}</p>
<Result
  phase={task.state === 'done' ? 'done' : 'unfinished'}
  counts={{
    ...task,
    events: task.processed,
    queues: task.queues.map((row) => ({ ...row, retracted: row.recalled })),
    consumed: task.waiting_only ? task.consumed?.events : 0,
    repeated: task.waiting_only ? 0 : task.consumed?.repeated,
    obstacle: task.obstacle?.detail,
  }}
/>
{#if task.may_reuse_ids}<p class="warn small">{redoText().sameIds}</p>{/if}
{#if task.state === 'running'}
  <div><button type="button" class="button small" onclick={stop}>{text.stop}</button></div>
{/if}
{#if problem}<Refusal {problem} />{/if}
