<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { alarmsText } from '../../text/alarms'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditNotifier from './EditNotifier.svelte'

  const text = $derived(alarmsText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/notifiers', { query, signal }), SELDOM)

  function place(one: Schemas['Notifier']): [string, string] {
    if (one.webhook) return [text.webhook, one.webhook.url]
    if (one.slack) return ['Slack', '']
    if (one.email) return [text.email, one.email.to.join(', ')]
    return one.topic ? [text.topic, one.topic] : [text.queue, one.queue ?? '']
  }
</script>

<ResourceList
  of={all}
  about={text.notifiersWhat}
  create={text.newNotifier}
  parameter="notifier"
  empty={{ title: text.noNotifiers, why: text.noNotifiersWhy }}
>
  {#snippet children(items)}
    <table class="list">
      <tbody>
        {#each items as one (one.name)}
          {const [kind, where] = $derived(place(one))}
          <tr>
            <td>
              <button class="row-link" onclick={() => router.set({ notifier: one.name })}>
                {one.name}
              </button>
            </td>
            <td><span class="tag">{kind}</span></td>
            <td class="grow cut muted">{where}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(notifier, onclose)}<EditNotifier {notifier} {onclose} />{/snippet}
</ResourceList>
