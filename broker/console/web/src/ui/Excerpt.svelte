<script lang="ts">
  // The beginning of the data of an event, on one line.
  import { compact, type RawJson, type Schemas } from '../api/client'
  import { bytes } from '../language.svelte'
  import { composeText } from '../text/compose'

  let { event }: { event: Schemas['CloudEvent'] } = $props()

  const LENGTH_MAX = 200

  const text = $derived.by(() => {
    const [data, coded] = [event.data as RawJson | undefined, event.data_base64]
    if (coded !== undefined) return composeText().bytes(bytes((coded.length * 3) / 4))
    if (data === undefined) return ''
    return (data.string ?? compact(data.text)).slice(0, LENGTH_MAX)
  })
</script>

<span class="cut mono muted">{text}</span>

<style>
  span {
    display: block;
  }
</style>
