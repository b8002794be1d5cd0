<script lang="ts">
  // How each node does, as far as it answers.
  import type { Schemas } from '../../api/client'
  import { look } from '../../figures'
  import { bytes, duration, language, pace, percent } from '../../language.svelte'
  import { live } from '../../live.svelte'
  import NodeDot from '../../ui/NodeDot.svelte'

  interface Props {
    cluster: Schemas['Cluster']
    isSilent: (node: number) => boolean
    onlead: (node: number) => void
    onleave: (node: number) => void
  }

  let { cluster, isSilent, onlead, onleave }: Props = $props()

  /** Shares of the disk, as the alarms that every broker has. */
  const [FREE_LOW, FREE_LEAST] = [0.15, 0.05]
  /** A certificate is told of when it ends within so many seconds. */
  const SOON = 30 * 86_400

  const text = $derived(language.text.cluster)
  const nodes = $derived(cluster.nodes.map((one) => one.node))
  const objects = $derived(nodes.map((node) => `node:${node}`))
  const looks = live((signal) => look(objects, signal), 5_000)

  const leads = (node: number) =>
    cluster.groups.filter((group) => group.leader === node).map((group) => group.id)

  /** What a node tells of itself; a silent one tells nothing. */
  function known(node: number) {
    const own = looks.data?.[`node:${node}`] ?? {}
    const told = (name: string, write: (value: number) => string) =>
      isSilent(node) || own[name] == null ? '–' : write(own[name])
    const free = own.disk_free_ratio ?? 1
    return {
      disk: told('disk_free_ratio', percent),
      tone: free < FREE_LEAST ? 'bad' : free < FREE_LOW ? 'warn' : '',
      memory: told('memory_bytes', bytes),
      cpu: told('cpu_cores', percent),
      sync: told('sync_seconds', (seconds) => `${pace(seconds * 1_000)} ms`),
      ends: own.certificate_seconds ?? Infinity,
    }
  }
</script>

<div class="panel">
  <table class="list">
    <thead>
      <tr>
        <th>{text.name}</th><th class="wide">{text.address}</th><th
          class="wide"
          title={text.formatWhat}
        >
          {text.format}
        </th>
        <th class="mid">{text.leadsGroups}</th>
        <th class="right mid">{text.disk}</th>
        <th class="right mid">{text.memory}</th>
        <th class="right mid" title={text.cpuWhat}>{text.cpu}</th>
        <th class="right wide" title={text.syncWhat}>{text.sync}</th>
        {#if nodes.length > 1}<th><span class="hidden">{text.lead}</span></th>{/if}
      </tr>
    </thead>
    <tbody>
      {#each cluster.nodes as { node, address, format_version_max: format } (node)}
        {const own = $derived(known(node))}
        <tr>
          <td class="lead">
            <span class="row">
              <NodeDot {cluster} {node} />
              <strong>{text.node(node)}</strong>
              {#if isSilent(node)}<span class="bad mid">{text.silent}</span>{/if}
              {#if node === cluster.node}<span class="muted small mid">{text.own}</span>{/if}
              {#if own.ends < SOON}
                <span class="tag warn">{text.certificate(duration(Math.max(0, own.ends)))}</span>
              {/if}
            </span>
            <span class="narrow small {isSilent(node) ? 'bad' : own.tone || 'muted'}">
              {isSilent(node) ? text.silent : `${text.disk} ${own.disk}`}
            </span>
          </td>
          <td class="wide muted">
            {address || '–'}
          </td><td class="wide muted">{format ?? '–'}</td><td class="grow mid muted">
            {leads(node).join(', ') || '–'}
          </td>
          <td class="right mid {own.tone}">{own.disk}</td>
          <td class="right mid">{own.memory}</td>
          <td class="right mid">{own.cpu}</td>
          <td class="right wide">{own.sync}</td>
          {#if nodes.length > 1}
            <td>
              <span class="row actions">
                <button class="button small" disabled={isSilent(node)} onclick={() => onlead(node)}>
                  {text.lead}
                </button>
                <button class="button small" onclick={() => onleave(node)}>
                  {text.remove}
                </button>
              </span>
            </td>
          {/if}
        </tr>
      {/each}
    </tbody>
  </table>
</div>

<style>
  .panel {
    position: relative;
    overflow-x: auto;
  }

  strong {
    font-weight: 600;
  }

  .actions {
    justify-content: flex-end;
  }
</style>
