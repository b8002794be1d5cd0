<script lang="ts">
  import { told } from '../told.svelte'
  import Icon from './Icon.svelte'
</script>

<div role="status" class={{ shown: told.text }}>
  {#if told.text}<Icon name="check" /> {told.text}{/if}
</div>

<style>
  div {
    position: fixed;
    left: 50%;
    bottom: 24px;
    z-index: 20;
    display: flex;
    align-items: center;
    gap: 8px;
    max-width: calc(100vw - 32px);
    translate: -50% 0;
  }

  .shown {
    padding: 10px 16px;
    font-size: 13px;
    background: var(--raised);
    border-radius: 9px;
    box-shadow: var(--shadow);
  }
</style>
