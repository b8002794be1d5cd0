<script lang="ts">
  // The ways to correct what a dry run leaves.
  import { time } from '../../language.svelte'
  import { redoText } from '../../text/redo'
  import type { Offers } from './offers'
  import Option from './Option.svelte'
  import type { Options } from './steps'

  interface Props {
    offers: Offers
    options: Options
    choose: (changed: Options) => void
  }

  let { offers, options, choose }: Props = $props()

  const text = $derived(redoText().ways)
  const destroyed = $derived(options.destroy ?? [])

  function setDestroyed(queue: string, isChosen: boolean): void {
    const others = destroyed.filter((other) => other !== queue)
    choose({ destroy: isChosen ? [...others, queue] : others })
  }
</script>

{#if offers.includeConsumed}
  <Option
    words={text.includeConsumed}
    checked={options.include_consumed}
    onchange={(include_consumed) => choose({ include_consumed })}
  />
{/if}
{#each offers.destroy ?? [] as queue (queue)}
  <Option
    words={text.destroy(queue.replace('queue/', ''))}
    checked={destroyed.includes(queue)}
    onchange={(isChosen) => setDestroyed(queue, isChosen)}
  />
{/each}
{#if offers.append}
  <Option words={text.append} checked={options.append} onchange={(append) => choose({ append })} />
{/if}
{#if offers.admission}
  {#each ['rerun', 'skip'] as const as admission (admission)}
    <!-- Radio buttons could not return to choosing neither. -->
    <Option
      words={text[admission]}
      checked={options.admission === admission}
      onchange={(isChosen) => choose({ admission: isChosen ? admission : undefined })}
    />
  {/each}
{/if}
{#if offers.leftSince}
  <Option
    words={text.from(time(offers.leftSince))}
    checked={options.from === offers.leftSince}
    onchange={(isChosen) => choose({ from: isChosen ? offers.leftSince : undefined })}
  />
{/if}
