<script lang="ts">
  // An option of a redo, with its consequence.
  interface Props {
    words: [label: string, consequence: string]
    checked?: boolean
    /** The name of a group of options that exclude each other. */
    group?: string
    onchange: (isChecked: boolean) => void
  }

  let { words, checked = false, group, onchange }: Props = $props()
</script>

<label>
  <input
    type={group ? 'radio' : 'checkbox'}
    name={group}
    {checked}
    onchange={(event) => onchange(event.currentTarget.checked)}
  />
  {words[0]}
  <span class="small muted">{words[1]}</span>
</label>

<style>
  label {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    align-items: baseline;
    column-gap: 8px;
    overflow-wrap: anywhere;
  }

  span {
    grid-column: 2;
  }
</style>
