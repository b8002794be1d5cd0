<script lang="ts">
  // One number that a page begins with, and how it went.
  import { curve, reach } from '../past.svelte'
  import Spark from './Spark.svelte'

  interface Props {
    name: string
    value: string | undefined
    unit?: string
    note?: string
    tone?: '' | 'warn' | 'bad'
    /** Words below the number, where there is no line. */
    detail?: string
    /** The series of the line below. */
    series?: string
    isSpeed?: boolean
    href?: string
  }

  let {
    name,
    value,
    unit = '',
    note = '',
    tone = '',
    detail = '',
    series,
    isSpeed = false,
    href,
  }: Props = $props()

  const span = $derived(reach(5))
</script>

{#snippet content()}
  <span class="name small muted cut">{name}{note && ` · ${note}`}</span>
  <span class="value number {tone}">
    {value ?? '–'}{#if unit && value}<small>{unit}</small>{/if}
  </span>
  {#if series}<Spark
      points={curve(series, span, 60, isSpeed)}
      {span}
      fromZero={isSpeed}
    />{:else}<span class="small muted cut">{detail}</span>{/if}
{/snippet}

<!-- `svelte:element` would add its runtime to the first page. -->
{#if href}
  <a class="figure" {href}>{@render content()}</a>
{:else}
  <div class="figure">{@render content()}</div>
{/if}

<style>
  .figure {
    display: grid;
    grid-template-rows: auto auto 24px;
    gap: 2px;
    min-width: 0;
    padding: 14px 18px 12px;
    container-type: inline-size;
  }

  a.figure:hover .name {
    color: var(--text);
  }

  .value {
    /* Long ones, such as ages, stay within a narrow cell. */
    font-size: clamp(17px, 15cqi, 24px);
    line-height: 32px;
    font-weight: 600;
    letter-spacing: -0.02em;
  }

  small {
    margin-left: 2px;
    font-size: 13px;
    line-height: 1;
    font-weight: 400;
    letter-spacing: 0;
    color: var(--muted);
  }
</style>
