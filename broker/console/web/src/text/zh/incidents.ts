import { whole } from '../../numbers.svelte'

export const search = {
  equals: '等于',
  from: '到达时间从',
  to: '到达时间早于',
  recent: '最近…',
  search: '搜索',
  clear: '清除',
  edited: '条件已更改。请重新搜索以更新列表。',
  matches: (count: number) => `${whole(count)} 条匹配`,
  soFar: (summary: string) => `目前 ${summary}`,
  scanned: (count: number, left: number) =>
    `已扫描 ${whole(count)} 条${left ? `，约剩 ${whole(left)} 条` : ''}`,
  undecided: (count: number) => `${whole(count)} 个事件因过滤器超出计算上限而未计入。`,
  progress: '扫描进度',
  stop: '停止',
  resume: '继续',
  noEvents: '保留的事件中没有匹配项。',
}

export const letters = {
  title: '按来源和原因统计的死信',
  count: (count: number) => `${whole(count)} 条死信`,
  noDetail: '（未说明原因）',
  show: '列出这些死信',
  more: '显示更多原因',
  allReasons: '所有原因',
  select: (sequence: number) => `选择消息 ${sequence}`,
  selectAll: '选择列出的所有死信',
  selected: (count: number) => `已选 ${whole(count)} 条`,
  tooMany: (count: number) => `最多选择 ${whole(count)} 条`,
  ofSelected: { redrive: '重试所选', purge: '删除所选' },
  ofMatches: { redrive: '重试所有匹配项', purge: '删除所有匹配项' },
  gone: (count: number) => `${whole(count)} 条此前已离开队列。`,
  heldBack: (count: number) => `为保持 FIFO 顺序，另有 ${whole(count)} 条未处理。`,
  redrive: {
    title: '重试死信',
    why: '统计到的死信会离开这个队列，重新投递。',
    submit: (count: number) => `重试 ${whole(count)} 条死信`,
    done: (count: number, total: number) => `已移动 ${whole(count)} 条死信，共 ${whole(total)} 条`,
    skipped: (count: number) =>
      `跳过 ${whole(count)} 条：正在处理或延迟中，或目标队列已满或已删除。`,
  },
  purge: {
    title: '删除死信',
    why: '统计到的死信会被删除。此操作无法撤销。',
    submit: (count: number) => `删除 ${whole(count)} 条死信`,
    done: (count: number, total: number) => `已删除 ${whole(count)} 条死信，共 ${whole(total)} 条`,
    skipped: (count: number) => `跳过 ${whole(count)} 条：正在处理，或已不在队列中。`,
  },
}

export const attempts = {
  title: '最近的推送尝试',
  failingSince: (at: string) => `自 ${at} 起持续失败`,
  time: '时间',
  result: '结果',
  published: '已发布',
  attempt: '尝试次数',
  duration: '耗时',
  event: '事件',
  retryNow: '立即重试',
  retried: (count: number) => `立即重试的消息：${count}`,
  none: '没有推送记录。节点重启后记录会清空。',
  missing: (nodes: number[]) => `记录可能不完整：节点 ${nodes.join('、')} 没有响应。`,
  forbidden: '查看推送记录需要 queue:peek 权限。',
}

export const followed = {
  dead: '已成为死信',
  letterIn: (queue: string) => `${queue} 中的死信`,
  nowIn: (queue: string, sequence: number) => `现为 ${queue} 中的消息 ${sequence}`,
  incomplete: '它可能已成为死信。搜索未完成：某个队列过长、不可用、你无权查看，或死信队列已更换。',
}
