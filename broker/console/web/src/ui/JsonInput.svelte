<script lang="ts">
  // A transparent text area over a highlighted copy of its text, which also sets the height.
  import Json from './Json.svelte'

  let { value = $bindable() }: { value: string } = $props()
</script>

<div class="frame">
  <div class="editor">
    <div aria-hidden="true"><Json source={`${value}\n`} /></div>
    <textarea bind:value spellcheck="false" autocapitalize="off" placeholder={'{}'}></textarea>
  </div>
</div>

<style>
  .frame {
    max-height: max(160px, 28dvh);
    overflow-y: auto;
    border: 1px solid var(--edge);
    border-radius: 7px;
  }

  .frame:focus-within {
    outline: 2px solid var(--accent);
    outline-offset: -1px;
  }

  .editor {
    position: relative;
  }

  .editor :global(pre) {
    min-height: 88px;
    padding: 5px 10px;
    tab-size: 2;
  }

  textarea {
    position: absolute;
    inset: 0;
    height: 100%;
    overflow: hidden;
    resize: none;
    color: transparent;
    caret-color: var(--text);
    background: none;
    border: 0;
  }

  .editor textarea:focus-visible {
    outline: none;
  }

  @media (max-width: 700px) {
    .editor :global(pre) {
      font-size: 16px;
    }
  }
</style>
