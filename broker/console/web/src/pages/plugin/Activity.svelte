<script lang="ts">
  // The rate, failures and run time of each version of a plugin that is in use.
  import { look } from '../../figures'
  import { exact, language, pace, percent } from '../../language.svelte'
  import { live } from '../../live.svelte'
  import { minuteRate } from '../../past.svelte'
  import { label, stages, type Target } from '../../pipeline'
  import { pluginText } from '../../text/plugins'

  let { name, targets }: { name: string; targets: Target[] } = $props()

  const text = $derived(pluginText())
  const used = $derived(targets.flatMap((one) => [...one.stages, ...stages(one.canary)]))
  const versions = $derived([
    ...new Set(used.filter((one) => one.name === name).map((one) => label([one]))),
  ])
  live((signal) =>
    look(
      versions.map((one) => `plugin:${one}`),
      signal,
    ),
  )
</script>

<div class="panel">
  <table class="list">
    <thead>
      <tr>
        <th>{text.activity}</th><th class="right">{language.text.topics.events}</th><th
          class="right"
        >
          {text.failures}
        </th><th class="right mid">{text.timePerEvent}</th>
      </tr>
    </thead>
    <tbody>
      {#each versions as version (version)}
        {const [events, failures = 0, seconds = 0] = $derived(
          ['events', 'failures', 'run_seconds'].map((series) =>
            minuteRate(`plugin:${version} ${series}`),
          ),
        )}
        <tr>
          <td class="grow cut">{version}</td>
          <td class="right">
            {events === undefined ? '–' : pace(events) + language.text.perSecond}
          </td>
          <td class={['right', { bad: failures }]}>{events ? percent(failures / events) : '–'}</td>
          <td class="right mid">
            {events ? `${exact(Number(((1_000 * seconds) / events).toPrecision(2)))} ms` : '–'}
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
</div>

<style>
  .panel {
    margin-bottom: 16px;
  }
</style>
