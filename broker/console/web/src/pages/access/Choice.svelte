<script lang="ts">
  // Some of several names, each with a box to tick.
  interface Props {
    title: string
    names: string[]
    chosen: string[]
  }

  let { title, names, chosen = $bindable() }: Props = $props()

  function choose(name: string, isChosen: boolean) {
    chosen = names.filter((one) => (one === name ? isChosen : chosen.includes(one)))
  }
</script>

<fieldset>
  <legend class="small">{title}</legend>
  {#each names as name (name)}
    <label class="row">
      <input
        type="checkbox"
        bind:checked={() => chosen.includes(name), (isChosen) => choose(name, isChosen)}
        value={name}
      />{name}
    </label>
  {/each}
</fieldset>

<style>
  fieldset {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(150px, 1fr));
    gap: 8px 16px;
    margin: 0;
    padding: 0;
    border: 0;
  }

  legend {
    margin-bottom: 8px;
    font-weight: 500;
  }
</style>
