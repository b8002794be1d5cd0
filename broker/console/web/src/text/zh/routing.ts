import { duration, whole } from '../../numbers.svelte'
import type { routing as en } from '../en/routing'

type Text = typeof en

const named = (number: number | undefined, other: string) => (number ? `版本 ${number} ` : other)
const actor = (by?: string) => (by === 'broker' ? '被守护规则' : by ? `被 ${by} ` : '')

const change: Text['change'] = {
  title: (name) => (name ? `更改 ${name}` : '更改准入'),
  back: '返回',
  newVersion: '新版本',
  discard: '放弃更改',
  recent: '最近的事件',
  refresh: '加载更新的事件',
  examplesOf: (group) => `示例：${group}`,
  running: '正在运行两个版本…',
  noEvents: '主题没有保留的事件。每个表达式会显示它对示例数据的结果。',
  eventsGone: '主题已不再保留这些事件。',
  noMatch: (count) => `最近 ${count} 个事件都不匹配两个版本的过滤器。`,
  noPreview: (why) => `无法预览：${why}`,
  alone: '这里的每个事件都单独运行，状态为空。回测会保留状态。',
  unchanged: '更改版本后即可发布。',
  incomplete: '请填完表单并修正错误。',
  trialOpen: '已有发布正在进行。请先推广或停止它。',
  showTrial: '查看发布',
  overtaken: '你打开此页面后，有人部署了另一个版本。',
  meanwhile: '对方的更改，会被你的版本替换',
  takeTheirs: '从对方的版本重新开始',
  keepMine: '保留我的版本',
}

const examples: Text['examples'] = {
  old: '旧：',
  new: '新：',
  outcomes: { filtered: '被过滤', dropped: '被丢弃', held: '等待定时器', failed: '失败' },
  accepted: '接受',
  refused: '拒绝',
  edited: '有修改',
  omitted: (count) => `另有 ${whole(count)} 个输出`,
  event: (sequence, time) => `事件 ${sequence}，接收于 ${time}`,
  output: (sequence) => `事件 ${sequence} 的输出：− 旧，+ 新`,
  sameOutput: (sequence) => `事件 ${sequence} 的输出，两个版本相同`,
}

const OPERATIONS: Record<string, string> = { add: '增加', remove: '失去' }

const backtest: Text['backtest'] = {
  title: '回测',
  what: '每次更改后，新旧路由都会处理保留的事件。不会投递任何事件。',
  notChecked: '集群升级完成前不会检查影响。',
  again: '再次运行',
  undelivered: '个不再投递',
  moved: '个去向改变',
  edited: '个内容改变',
  failing: '个新增失败',
  refused: '个新增拒绝',
  passing: '个不再失败',
  same: '个不变',
  filtered: (count) => `${count} 个被过滤`,
  moves({ from, to }) {
    if (from.length === 0) return `现在发往 ${to.join('、')}`
    if (to.length === 0) return `不再发往 ${from.join('、')}`
    return `从 ${from.join('、')} 改为 ${to.join('、')}`
  },
  edits: ({ op, path }) => `${OPERATIONS[op] ?? '修改'} ${path}`,
  fails: ({ code, detail }) => `失败（${code}）：${detail}`,
  passes: (code) => `不再因 ${code} 失败`,
  timers: (keys) => `（定时器，如 ${keys.slice(0, 3).join('、')}）`,
  examples: '示例',
  more: (count) => `再显示 ${whole(count)} 项`,
  otherPaths: (count) => `其他路径有修改的事件：${count}`,
  windows: '带定时器的行统计的是窗口，不计入事件数。',
  emptyState: '两个版本都从空的临时状态开始。已保存的状态不变。',
  admittedOnly:
    '保留的事件都已通过旧的准入，因此这里看不到不再被删除的字段或不再被拒绝的事件。影子可以。',
}

const start: Text['start'] = {
  title: '发布',
  waiting: '回测结束后选择发布方式。',
  trial({ mode, steps, share_percent, guard }) {
    const time = duration(guard?.seconds ?? 0)
    const drift = guard?.drift_percent == null ? '' : `或结果改变超过 ${guard.drift_percent}% `
    const limits = `失败超过 ${guard?.failures_percent ?? 1}% ${drift}时自动回滚。`

    if (steps) return `金丝雀依次处理 ${steps.join('%、')}% 的事件，每步至少 ${time}。${limits}`
    if (mode === 'canary') {
      return `金丝雀处理 ${share_percent ?? 10}% 的事件，直到你扩大或推广它。${limits}`
    }
    return mode === 'shadow'
      ? '新版本在后台处理全部事件，其结果不会投递。'
      : `新版本处理全部事件，并受守护至少 ${time}。${limits}`
  },
  atOnce: '新版本立即处理全部事件。',
  reasons: {
    default: '',
    requested: '',
    simple: '只有设置改变。',
    run: '订阅的运行方式改变。',
    state: '两个版本不能共用被清空或迁移的状态。',
    revert: '这会恢复之前的路由。',
    paused: '暂停期间守护规则收不到事件。',
    quiet: '事件太少，守护规则无法判断。',
    stateful: '插件有状态。',
    unchecked: '事件很少，且无法比较。',
    queue_settings: '队列的延迟、推送 URL 或目标主题随规则一起变化。',
    few_keys: '金丝雀可能错过全部分区键。',
    fifo: '金丝雀会把事件分到不同的 FIFO 队列。',
    secret: '密钥查找表有变化，金丝雀会同时使用两个密钥。',
  },
  codes: {
    guard_exceeded: '超过上限',
    outage: '投递中断',
    mixed: '新旧路由混用',
    stranded: '定时器无法触发',
    consent_needed: '新增权限',
    failing: '事件失败',
    refused: '事件被拒绝',
    lost: '事件减少',
    replay: '重放',
    slow_trial: '试用缓慢',
    exposed: '字段仍会暴露',
    queue_settings: '队列设置',
  },
  remark: (kind, detail) => `${kind}：${detail}`,
  objections: '服务器有异议。请修正版本，或勾选有意为之的项。',
  manual: '集群升级完成前，服务器不作评审。请选择发布方式。',
  unmatched: '这种发布不能更改由谁接收未匹配的事件。请单独切换。',
  options: '其他发布方式和上限',
  modes: {
    recommended: '推荐：millrace apply 的默认方式',
    canary: '10% 金丝雀，手动扩大',
    shadow: '影子：只作比较',
    switch: '立即切换',
  },
  forced: '新版本立即处理全部事件。这会跳过回测上限、金丝雀和守护规则：失败时不会自动回滚。',
  submit: { recommended: '开始发布', canary: '启动金丝雀', shadow: '启动影子', switch: '立即切换' },
  failures: '新增失败上限（%）',
  drift: '结果改变上限（%）',
  reset: '状态和全部待触发的定时器都会被删除。这是有意的。',
  notProject: 'millrace.yaml 中的 rollout 设置在这里不生效。',
  oldState: '插件状态',
  oldStates: {
    keep: ['保留', '新版本继续使用原有状态。'],
    reset: ['清空', '状态和全部定时器都会被删除。'],
    migrate: ['迁移', '新版本转换状态后接管。在此之前事件会等待。'],
  },
  started: '发布已开始',
  switched: '新版本现在处理全部事件',
  migrating: '新版本迁移完状态后会接管',
}

const trial: Text['trial'] = {
  title: (number) => `正在发布${named(number, '新版本')}`.trimEnd(),
  share: (percent) =>
    percent === 0
      ? '它作为影子运行，结果不会投递。'
      : `它处理${percent === 100 ? '全部' : ` ${percent}% 的`}事件。`,
  fallback: '它处理失败的事件由旧版本处理。',
  migrates: '它正在迁移状态，之后接管。在此之前事件会等待。',
  steps: '步骤',
  shadow: '影子',
  done: '已推广',
  widen: (percent) => `扩大到 ${percent}%`,
  widened: (percent) => `新版本现在处理 ${percent}% 的事件`,
  promote: '推广',
  promoted: '新版本现在处理全部事件',
  promoteTitle: '推广此版本？',
  promoteWhy: (tried) => `${named(tried, '新版本')}将处理全部事件，不再受守护。`,
  stop: '停止',
  stopTitle: '停止发布',
  stopWhy: (old, tried) =>
    `${named(old, '旧版本')}将处理全部事件。${named(tried, '新版本')}已投递的消息会保留。`,
  stopped: '发布已停止',
}

const guard: Text['guard'] = {
  failures: '新增失败',
  drift: '结果改变',
  fuel: 'CPU 开销（第 99 百分位）',
  events: '已比较的事件',
  time: '本步骤用时',
  noLimit: '不限',
  atMost: (limit) => `超过 ${limit} 时回滚`,
  atLeast: (limit) => `需要 ${limit}`,
  waits: '下一步：等待你的操作。一周内未推广则自动回滚。',
  inTime: (time) => `再过 ${time}`,
  afterStep: (time) => `本步骤满 ${time}`,
  afterEvents: (count) => `再比较 ${whole(count)} 个事件`,
  afterTimer: '它的一个定时器触发',
  next: (step, conditions) =>
    `下一步：${conditions.length > 0 ? `${conditions.join('，且')}后` : '即将'}${step ? `扩大到 ${step}%` : '推广'}。`,
  skipped: (count) => `来不及比较的事件：${count}。`,
}

const outcome: Text['outcome'] = {
  promoted: (number, time) => `版本 ${number} 自 ${time} 起处理全部事件。`,
  earlier: (number) => `之前的事件仍在版本 ${number} 发送到的位置。`,
  rolledBack: (number, time, by) => `版本 ${number} 已于 ${time} ${actor(by)}回滚。`,
  because: (reason) => `原因：${reason}。`,
  again: (number) => `版本 ${number} 处理全部事件。`,
  redo: '纠正之前的事件',
}

const versions: Text['versions'] = {
  title: '版本',
  states: { in_force: '生效中', on_trial: '试用中', rolled_back: '已回滚', replaced: '已替换' },
  oldStates: { reset: '已清空状态', migrate: '已迁移状态' },
  rolledBack: (by, reason) => `已${actor(by)}回滚${reason ? `：${reason}` : ''}`,
  compare: '比较',
  edit: '编辑副本',
  restore: '回滚到此版本',
  all: (count) => `显示全部 ${count} 个`,
  fewer: '收起',
  older: '代理已不再保留更早的版本。',
  from: '从',
  to: '到',
}

const rollback: Text['rollback'] = {
  title: (number) => `回滚到版本 ${number}？`,
  submit: (number) => `运行版本 ${number}`,
  why: (number, old) =>
    `版本 ${number} 将立即取代${named(old, '当前版本')}处理全部事件，没有回测和守护。标有 − 的更改会被撤销。`,
  endsTrial: (number) => `版本 ${number} 的发布会结束。`,
  done: (number) => `版本 ${number} 现在处理全部事件`,
}

const timers: Text['timers'] = {
  title: '定时器',
  summary: (count, next) => `${whole(count)} 个待触发，下一个在 ${next}`,
  overdueCount: (count) => `${whole(count)} 个逾期`,
  find: '键的开头',
  key: '键',
  due: '到期时间',
  left: '剩余时间',
  overdue: (time) => `逾期 ${time}`,
  none: '没有待触发的定时器。',
  noMatch: '没有以此开头的键。',
  cancel: '取消',
  cancelOf: (key) => `取消定时器 ${key}`,
  cancelTitle: '取消定时器',
  cancelWhy: (key) => `定时器 ${key} 不会触发，插件为它暂存的内容届时也不会投递。`,
  cancelled: '定时器已取消',
  held: '被插件暂存',
  heldOrSkipped: '或被某个阶段跳过',
  heldOutcome: '被插件暂存',
  heldWhy: '带定时器的插件可以稍后把它作为另一个事件的一部分投递。',
}

const tail: Text['tail'] = {
  follow: '实时跟踪',
  pause: '暂停',
  resume: '继续',
  stop: '停止跟踪',
  live: '新事件显示在最上方。',
  paused: '已暂停。',
  skipped: (count) => `为跟上速度，跳过了 ${whole(count)} 个事件。`,
  waiting: '正在等待事件…',
  subject: '主体',
}

const project: Text['project'] = {
  owner: (name) => `由项目 ${name} 管理。`,
  drift: '在这里所做的更改会在 millrace plan 中显示为漂移，直到项目文件也包含它。',
  lines: 'millrace.yaml 中的写法',
  copy: '复制这些行',
  references: '请保留文件中原有的密钥、$var、$file 和 wasm 引用。',
}

export const routing: Text = {
  routing: '路由',
  version: (number) => `版本 ${number}`,
  dormant: '休眠',
  filter: '过滤器',
  stages: '阶段',
  stage: (number) => `第 ${number} 阶段`,
  noStages: '无插件',
  noAdmission: '无。准入插件可以在保存之前校验、修改或拒绝每个事件。',
  destinations: '目的地',
  topic: '主题',
  difference: (from, to) => `差异：− ${named(from, '旧版本').trimEnd()}，+ ${named(to, '新版本')}`,
  reason: '原因',
  reasonHint: '随版本显示',
  readOnly: '你无权更改：',
  marks: { webhook: 'Webhook', schema: '模式', admission: '准入' },
  viewer: {
    fold: '折叠未改变的行',
    unfold: '显示全部行',
    phrases: { '$ unchanged lines': '$ 行未改变', '$ more lines': '还有 $ 行' },
  },
  backtest,
  change,
  examples,
  guard,
  outcome,
  project,
  rollback,
  start,
  tail,
  timers,
  trial,
  versions,
}
