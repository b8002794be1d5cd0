<script lang="ts">
  // The head of the page of one thing: where it belongs, its name, and what can be done.
  import type { ComponentProps, Snippet } from 'svelte'

  import { language } from '../language.svelte'
  import Project from '../project/Project.svelte'
  import { link } from '../route.svelte'

  interface Props {
    section: 'topics' | 'queues' | 'changes' | 'links' | 'plugins' | 'access'
    name: string
    /** The resource of the section that contains this one. */
    parent?: string
    /** The resource, if a project can manage it, and its key in the project file. */
    project?: ComponentProps<typeof Project>
    tags?: Snippet
    children?: Snippet
  }

  let { section, name, parent, project, tags, children }: Props = $props()
</script>

<header class="row spread wrap">
  <div class="words">
    <a class="small muted" href={link([section])}>{language.text.nav[section]}</a>
    {#if parent}<span class="small muted">
        / <a href={link([section, parent])}>{parent}</a>
      </span>{/if}
    <div class="row wrap">
      <h1>{name}</h1>
      {@render tags?.()}
    </div>
  </div>
  <div class="row wrap">{@render children?.()}</div>
</header>
{#if project?.resource.project}<div class="project"><Project {...project} /></div>{/if}

<style>
  header {
    align-items: flex-end;
    gap: 12px 24px;
    margin-bottom: 18px;
  }

  .project {
    margin-bottom: 16px;
  }

  .words {
    min-width: 0;
  }

  a:hover {
    color: var(--text);
  }

  a,
  h1 {
    overflow-wrap: anywhere;
  }
</style>
