import type { Cause, Evidence } from '../../diagnosis'
import { duration, pace, percent, whole } from '../../numbers.svelte'

type Words = (it: Evidence, isPush?: boolean) => { title: string; why: string }

export const findings: Record<Cause, Words> = {
  no_leader: (it) => ({
    title: '多数节点没有响应',
    why: `组 ${names(it)} 的主题和队列既不接收消息，也不投递消息。`,
  }),
  group_halted: (it) => ({ title: `组 ${names(it)} 已停止运行`, why: '原因见集群页面。' }),
  disk_full: (it) => ({
    title: `节点 ${names(it)} 的磁盘已满`,
    why: '事件被拒绝。请消费或清空队列，或增加磁盘空间。',
  }),
  disk_low: (it) => ({
    title: `节点 ${names(it)} 的磁盘将满`,
    why: `剩余 ${percent(it.ratio ?? 0)}。`,
  }),
  node_away: (it) => ({
    title: `节点 ${names(it)} 没有响应`,
    why: '每个组仍有领导者。再失去一个节点可能导致停止。',
  }),
  disk_stalled: (it) => ({
    title: `节点 ${names(it)} 的磁盘没有响应`,
    why: `已有 ${age(it)}没有完成写入。`,
  }),
  nodes_cut_off: (it) => ({ title: '节点之间无法连接', why: it.cause ?? '' }),
  node_rolled_back: (it) => ({ title: `节点 ${names(it)} 的数据已过时`, why: it.cause ?? '' }),
  replica_conflict: (it) => ({ title: '一个副本已停止', why: it.cause ?? '' }),
  replicas_differ: (it) => ({ title: '副本之间不一致', why: it.cause ?? '' }),
  data_damaged: (it) => ({ title: '发现数据损坏', why: it.cause ?? '' }),
  events_dropped_early: (it) => ({ title: '事件被提前删除', why: it.cause ?? '' }),
  type_stopped: (it) => ({ title: '一种事件不再投递', why: it.cause ?? '' }),
  field_changed: (it) => ({ title: '字段已变化', why: it.cause ?? '' }),
  schema_violated: (it) => ({ title: '事件不符合模式', why: it.cause ?? '' }),
  retention_cut_short: (it) => ({ title: '保留期被缩短', why: it.cause ?? '' }),
  plugins_restart: (it) => ({ title: '插件内存不足', why: it.cause ?? '' }),
  filters_missing: (it) => ({ title: '使用过滤器会更快', why: it.cause ?? '' }),
  disk_slow: (it) => ({ title: `节点 ${names(it)} 的磁盘很慢`, why: '' }),
  certificate_ends: (it) => ({
    title: `节点 ${names(it)} 的证书${it.seconds ? `将在 ${age(it)}后过期` : '已过期'}`,
    why: '',
  }),
  node_unsteady: (it) => ({
    title: `节点 ${names(it)} 有时没有响应`,
    why: '请检查网络和该节点的负载。',
  }),
  member_behind: (it) => ({ title: `节点 ${names(it)} 的复制落后`, why: '' }),
  clock_offset: (it) => ({ title: `节点 ${names(it)} 的时钟相差 ${age(it)}`, why: '' }),
  group_time_offset: (it) => ({ title: `分组的时间偏差 ${age(it)}`, why: '' }),
  versions_differ: (it) => ({ title: `节点 ${names(it)} 运行的是旧版本`, why: '' }),
  format_held: (it) => ({
    title: `节点 ${names(it)} 被限制在旧格式`,
    why: '升级完成后，请去掉 --format-version-max。',
  }),
  too_few_replicas: (it) => ({ title: '副本不足', why: it.cause ?? '' }),
  placement: (it) => ({ title: '数据放置需要处理', why: it.cause ?? '' }),
  account_full: () => ({
    title: '账户已满',
    why: '新事件被拒绝。请消费或清空队列，或请求提高配额。',
  }),
  on_hold: () => ({
    title: '集群处于保持状态',
    why: '消息不会过期，推送、定时任务和链接都在等待。',
  }),
  subscription_blocked: (it) => ({ title: '受阻', why: it.cause ?? '' }),
  subscription_slowed: (it) => ({ title: '变慢', why: it.cause ?? '' }),
  filter_may_have_changed: () => ({
    title: '过滤器的含义可能已改变',
    why: '其中的 "exists: false" 不匹配没有任何消息属性的事件。若过滤器设置于 0.3.0 版本之前，则在该次升级前它是匹配的。',
  }),
  subscription_paused: (it) => ({ title: '已暂停', why: `${count(it)} 个事件在等待。` }),
  publishes_refused: (it) => ({
    title: '发布被拒绝',
    why: `最近拒绝了 ${count(it)} 个事件。${names(it) && `请检查 ${names(it).replaceAll('`', '')}。`}`,
  }),
  webhook_closed: () => ({ title: 'Webhook 被拒绝', why: '主题没有可用的密钥。' }),
  webhook_refused: (it) => ({
    title: 'Webhook 被拒绝',
    why: `最近拒绝了 ${count(it)} 个请求，且没有接受任何请求。请检查密钥。`,
  }),
  requests_refused: (it) => ({
    title: '整个请求被拒绝',
    why: `最近的错误是 ${it.cause}。发送方可能已丢弃其中的事件。`,
  }),
  webhook_window_short: (it) => ({
    title: '重试可能被重复存储',
    why: `发送方最长重试 ${age(it)}。请加大主题的去重窗口。`,
  }),
  overflows: () => ({ title: '队列溢出', why: '队列已满：新投递成为死信，直接发送被拒绝。' }),
  admission_bypassed: (it) => ({
    title: '事件绕过了准入',
    why: `${names(it)} 的准入本应删除的内容仍保留在事件中。`,
  }),
  parked: (it) => ({
    title: `搁置了 ${count(it)} 个事件${it.cause ? `：${it.cause}` : ''}`,
    why: '排除原因后再重试。',
  }),
  plugin_fails: (it) => ({
    title: '插件正在失败',
    why: `最近的事件中有 ${percent(it.ratio ?? 0)} 处理失败。${names(it) && `丢弃或拒绝了事件的订阅：${names(it)}。`}`,
  }),
  change_rolled_back: () => ({ title: '变更已回滚', why: '原因见“变更”页面。' }),
  change_open: () => ({
    title: '变更尚未结束',
    why: '它正在试运行，或在等待积压的事件。进度见“变更”页面。',
  }),
  link_fails: (it) => ({ title: '链接正在失败', why: it.cause ?? '' }),
  link_paused: () => ({ title: '已暂停', why: '事件留在链接的源端。' }),
  link_rejected: (it) => ({ title: '事件被拒绝', why: it.cause ?? '' }),
  link_credentials_expiring: () => ({ title: '凭据即将过期', why: '请为链接设置新的凭据。' }),
  key_ends: (it) => ({
    title: `密钥 ${names(it)} ${it.seconds ? `将在 ${age(it)}后过期` : '已过期'}`,
    why: '该密钥仍在使用。请部署新密钥，然后删除它。',
  }),
  alarm_fires: (it) => ({ title: `告警 ${names(it)}`, why: '' }),
  full: (it) => ({
    title: '队列已满',
    why: `队列拒绝新事件${it.names?.length ? `，投递到这里的主题（${names(it)}）也会拒绝` : ''}。请消费消息，或提高上限。`,
  }),
  drops_oldest: () => ({
    title: '队列已满：最旧的消息被丢弃',
    why: '按照设置，每个新事件都会删除最旧的一条消息。',
  }),
  push_fails: (it) => ({
    title: `推送失败${it.cause ? `：${it.cause}` : ''}`,
    why: it.messages
      ? `${count(it)} 条消息在等待推送。`
      : '此后没有推送成功。请在死信中查找失败的消息。',
  }),
  push_retries: (it) => ({
    title: '大量推送需要重试',
    why: `最近的推送中有 ${percent(it.ratio ?? 0)} 是重试。请检查推送目标。`,
  }),
  no_receivers: (it) => ({
    title: '没有人消费',
    why: `${count(it)} 条消息待消费，没有一条在处理中。最早的一条已等待 ${age(it)}。`,
  }),
  leased_limit: (it) => ({
    title: '处理中的消息已达上限',
    why: `${count(it)} 条消息在处理中。确认其中一些之后，才能继续接收。`,
  }),
  queue_paused: (it) => ({
    title: '投递已暂停',
    why: `${count(it)} 条消息在等待。恢复队列之前，消费者收不到消息。`,
  }),
  queue_limited: (it) => ({ title: '队列已达处理中上限', why: limited(it) }),
  keys_limited: (it) => ({ title: '键已达处理中上限', why: limited(it) }),
  receivers_stalled: (it) => ({
    title: '消费者可能卡住了',
    why: `${count(it)} 条消息在处理中，已有 ${age(it)}没有接收新消息。`,
  }),
  keys_blocked: () => ({ title: '消息排在延迟消息之后', why: '' }),
  messages_expire: (it) => ({ title: '消息正在过期', why: `${age(it)}内有 ${count(it)} 条过期。` }),
  push_paused: (it) => ({
    title: '推送已暂停',
    why: `${count(it)} 条消息在等待推送。`,
  }),
  deliveries_stopped: (it) => ({
    title: `自变更 ${it.cause} 起不再有投递`,
    why: `主题 ${names(it)} 最近的 ${count(it)} 个事件都没有进入此队列。`,
  }),
  dead_letters: (it) => ({
    title: `${count(it)} 条死信`,
    why: `${names(it) && `来自 ${names(it)}${it.names?.[1] ? ' 中的一个或多个' : ''}。`}查明失败原因，然后重试。`,
  }),
  leases_end_too_soon: (it) => ({
    title: '消息被退回，或租约太短',
    why: `最近接收的消息中有 ${percent(it.ratio ?? 0)} 是重复投递。请检查消费者是否出错；若只是太慢，请延长租约。`,
  }),
  poison: (it, isPush) => ({
    title: '一条消息一再失败',
    why: isPush
      ? `它被推送了 ${count(it)} 次，均未成功。请检查该消息。`
      : `它被接收了 ${count(it)} 次，从未被确认。请检查该消息。`,
  }),
  dead_letters_grow: (it) => ({
    title: '有消息彻底失败',
    why: `${age(it)}内有 ${count(it)} 条消息成为死信，现在在 ${names(it)} 中。`,
  }),
  receivers_slower: (it, isPush) => ({
    title: isPush ? '推送速度跟不上' : '消费速度跟不上',
    why: isPush
      ? `队列以每秒 ${pace(it.per_second ?? 0)} 条的速度增长。请提高推送上限，或加快推送目标的处理。`
      : `虽然有人消费，队列仍以每秒 ${pace(it.per_second ?? 0)} 条的速度增长。`,
  }),
  feed_jumped: (it) => ({ title: '流入突然增多', why: `来自 ${names(it)}。` }),
  feed_stalled: (it) => ({
    title: '订阅处理滞后',
    why: `事件在主题中等待 ${names(it)} 处理。原因见该订阅的进度。`,
  }),
  lookup_unreadable: (it) => ({
    title: '无法解封密钥查找表',
    why: `涉及节点 ${names(it)}。请检查共享密钥，或重新设置该查找表。`,
  }),
  lookup_versions_differ: (it) => ({
    title: '查找表有多个版本同时生效',
    why: `使用者的结果可能不一致：${names(it)}。`,
  }),
  nearly_full: (it) => ({
    title: `已用 ${percent(it.ratio ?? 0)}`,
    why: '达到上限后，队列会拒绝新事件，或丢弃最旧的消息。',
  }),
  moving: (it) => ({
    title: '队列正在迁移',
    why: `组 ${it.names?.join(' → ')}。期间可以照常使用。`,
  }),
  all_delayed: (it) => ({ title: '所有消息都在等待预定时间', why: `${count(it)} 条延迟消息。` }),
  grows: (it) => ({
    title: '队列在增长',
    why: `每秒净增 ${pace(it.per_second ?? 0)} 条消息。最早的一条已等待 ${age(it)}。`,
  }),
  drains: (it) => ({
    title: `约 ${age(it)}后清空`,
    why: `队列每秒减少 ${pace(-(it.per_second ?? 0))} 条消息。`,
  }),
  empty: () => ({ title: '空', why: '没有消息在等待。' }),
  steady: (it) => ({
    title: '平稳',
    why: `消息数量几乎不变。最早的一条已等待 ${age(it)}。`,
  }),
}

const count = (it: Evidence) => whole(it.messages ?? 0)
const names = (it: Evidence) => it.names?.join('、') ?? ''
const limited = (it: Evidence) => `${count(it)} 条消息在等待。请提高上限，或检查消费者是否卡住。`
const age = (it: Evidence) => duration(it.seconds ?? 0)
