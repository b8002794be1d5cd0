<script lang="ts">
  // The name of a destination, with an offer to create one that does not exist.
  import { call, type Problem } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'

  let { kind, name = $bindable() }: { kind: 'queue' | 'topic'; name: string } = $props()

  const text = $derived(language.text.topics)
  const deed = new Deed()
  const missing = live(async (signal) => {
    const asked = `${kind}/${name}`
    const found =
      name &&
      (kind === 'queue'
        ? call('get', '/v1/queues/{queue}', { path: { queue: name }, signal })
        : call('get', '/v1/topics/{topic}', { path: { topic: name }, signal }))
    return Promise.resolve(found).then(
      () => '',
      (problem: Problem) => (problem.code === `${kind}_not_found` ? asked : ''),
    )
  }, ONCE)
  const isMissing = $derived(missing.data === `${kind}/${name}`)

  function create() {
    void deed.run(() =>
      kind === 'queue'
        ? call('put', '/v1/queues/{queue}', { path: { queue: name }, before: undefined })
        : call('put', '/v1/topics/{topic}', { path: { topic: name }, before: undefined }),
    )
  }
</script>

<div>
  <input
    bind:value={name}
    list="places-{kind}"
    required
    aria-label={language.text.queues.name}
    aria-invalid={isMissing}
    autocomplete="off"
    spellcheck="false"
    placeholder="orders-large"
  />
  {#if isMissing}
    <p class="small warn">
      {deed.problem?.message ?? text.missing[kind]}
      <button type="button" class="link" disabled={deed.isBusy} onclick={create}>
        {text.createPlace(name)}
      </button>
    </p>
  {/if}
</div>

<style>
  div {
    flex: 1;
    min-width: 0;
    overflow-wrap: anywhere;
  }

  input {
    width: 100%;
  }

  [aria-invalid='true'] {
    border-color: var(--warn);
  }

  p {
    margin-top: 4px;
  }
</style>
