<script lang="ts" generics="P extends Schemas['ScanView']">
  // The progress of a scan, with a button to stop or continue it.
  import type { Schemas } from '../api/client'
  import { incidents } from '../text/incidents'
  import Refusal from '../ui/Refusal.svelte'
  import type { Scan } from './scan.svelte'

  let { scan, summary }: { scan: Scan<P>; summary: string } = $props()

  const text = $derived(incidents().search)
  const isRunning = $derived(scan.state === 'running')
</script>

<div>
  {#if scan.problem?.status !== 400}
    <div class="row wrap small">
      <span role="status">
        <strong>{scan.state === 'done' ? summary : text.soFar(summary)}</strong>
        <span class="muted">· {text.scanned(scan.scanned, scan.remaining)}</span>
      </span>
      {#if scan.state !== 'done'}
        <progress
          max={scan.scanned + scan.remaining || 1}
          value={scan.scanned}
          aria-label={text.progress}
        ></progress>
        <button
          type="button"
          class="button small"
          onclick={() => (isRunning ? scan.cancel() : scan.resume())}
        >
          {isRunning ? text.stop : text.resume}
        </button>
      {/if}
    </div>
  {/if}
  {#if scan.undecided}<p class="small warn">{text.undecided(scan.undecided)}</p>{/if}
  {#if scan.problem}<Refusal problem={scan.problem} />{/if}
</div>

<style>
  .row {
    min-height: 26px;
    font-variant-numeric: tabular-nums;
  }

  strong {
    font-weight: 600;
  }

  progress {
    width: 100px;
  }
</style>
