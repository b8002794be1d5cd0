<script lang="ts">
  import { language } from '../language.svelte'
  import { accessText } from '../text/access'
  import { router } from '../route.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Accounts from './access/Accounts.svelte'
  import Audit from './access/Audit.svelte'
  import Policies from './access/Policies.svelte'
  import Teams from './access/Teams.svelte'
  import Users from './access/Users.svelte'

  const text = $derived(accessText())
  const tab = $derived(router.now.query.get('tab') ?? 'users')
</script>

<h1>{language.text.nav.access}</h1>
<Tabs
  tabs={[
    ['users', text.users],
    ['teams', text.teams],
    ['policies', text.policies],
    ['audit', text.audit],
    ['accounts', text.accounts],
  ]}
/>
{#if tab === 'audit'}
  <Audit />
{:else if tab === 'accounts'}
  <Accounts />
{:else if tab === 'policies'}
  <Policies />
{:else if tab === 'teams'}
  <Teams />
{:else}
  <Users />
{/if}

<style>
  h1 {
    margin-bottom: 8px;
  }
</style>
