<script lang="ts">
  // Publishes an event, and shows what every subscription did with it.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import Compose, { draftOf, EVENT, event, newDraft } from '../../ui/Compose.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Verdicts from '../../ui/Verdicts.svelte'

  interface Props {
    topic: string
    /** An event to publish again. */
    from?: Schemas['CloudEvent']
    onclose: () => void
  }

  let { topic, from, onclose }: Props = $props()

  const text = $derived(language.text.topics)
  const deed = new Deed()
  // svelte-ignore state_referenced_locally
  let draft = $state(from ? draftOf(from) : newDraft())
  let told = $state.raw<Pick<Schemas['EventView'], 'sequence' | 'subscriptions' | 'timelines'>>()

  async function publish() {
    told = undefined
    const path = { topic }
    const query = { explain: true }
    await deed.run(async () => {
      const { messages } = await call('post', '/v1/topics/{topic}/messages', {
        path,
        body: event(draft),
        headers: EVENT,
        query,
      })
      const { sequence = 0, subscriptions = [] } = messages[0] ?? {}
      // The broker knows why each filter refused the event once the topic keeps it, if it does.
      const explained = { path: { topic, sequence } as never, query }
      told = await call('get', '/v1/topics/{topic}/events/{sequence}', explained).catch(() => ({
        sequence,
        subscriptions: subscriptions.map((one) => ({ ...one, to: [] })),
      }))
    })
  }
</script>

<Dialog
  title={text.publishTitle(topic)}
  submit={told ? text.again : text.publish}
  {deed}
  isWide={told !== undefined}
  {onclose}
  onsubmit={publish}
>
  <div class={{ both: told }}>
    <div class="draft"><Compose bind:draft /></div>
    {#if told}
      <section aria-live="polite">
        <h3>{text.became(told.sequence)}</h3>
        <Verdicts event={told} />
      </section>
    {/if}
  </div>
</Dialog>

<style>
  .draft {
    display: grid;
    gap: 16px;
    align-content: start;
  }

  .both {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(300px, 100%), 1fr));
    gap: 20px 28px;
  }
</style>
