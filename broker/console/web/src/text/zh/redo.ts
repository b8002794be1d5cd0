import { whole } from '../../numbers.svelte'
import type { redo as en } from '../en/redo'

const ways: typeof en.ways = {
  mistake: ['它是错误', '修复由它路由的事件。'],
  fix: ['它是修正', '修复在它之前的事件。'],
  includeConsumed: ['同时纠正已不在队列中或本应过期的消息', '消费者可能重复或延迟处理事件。'],
  destroy: (queue) => [
    `删除 ${queue} 中无替代的消息`,
    '没有消息替代它们，且无法撤销。否则它们会留给消费者。',
  ],
  append: [
    '不按顺序追加更正消息',
    '它们会排在同一 FIFO 键的后续消息之后。要保持顺序，请在消费者取走那些消息后再次纠正。',
  ],
  rerun: ['对保存的事件运行生效中的准入', '适合规范化或删除字段的准入，但假名会被再次假名化。'],
  skip: ['按保存的原样路由事件', '假名不变，但会投递只有生效中的准入才删除的字段。'],
  from: (time) => [
    `纠正 ${time} 以来的全部事件`,
    '无论原来使用哪个版本，都改用生效中的版本，包括之后的全部修改。',
  ],
}

export const redo: typeof en = {
  open: '纠正事件',
  ofChange: (number) => `纠正变更 ${number} 的事件`,
  ofSubscription: (name) => `纠正 ${name} 的事件`,
  what: '用生效中的路由重新处理路由错误的事件。确认之前不会有任何更改。',
  corrects: '此变更修正了已回滚的变更，请先纠正后者。下面的纠正还会把此变更应用于更早的事件。',
  superseded: '路由在此变更之后被修改过。此变更是哪一种？',
  from: '接收时间从',
  fromWhy: '此后的全部事件无论原来使用哪个版本，都改用生效中的版本。',
  missing_field: '请选择第一个事件的时间。',
  event_not_kept: '从该时间到最后一次修改之间没有保留的事件。',
  counting: '正在统计…',
  again: '重新统计',
  submit: '纠正',
  running: '正在纠正…关闭此窗口会停止纠正，再次运行即可完成。',
  unfinished: '纠正尚未完成，最后一步未计入。请再次运行。',
  changed: {
    dry: (count, all) => `${whole(all)} 个事件中将纠正 ${whole(count)} 个。`,
    unfinished: (count) => `目前已纠正 ${whole(count)} 个事件。`,
    done: (count, all) => `${whole(all)} 个事件中已纠正 ${whole(count)} 个。`,
  },
  deletes: (count) => (count ? `将删除 ${whole(count)} 条消息。` : '不会删除消息。'),
  columns: {
    queue: '队列',
    sent: '发送',
    retracted: '撤回',
    consumed: '已消费',
    unreplaced: '无替代',
  },
  legend: '撤回的消息会被删除。已消费的消息不再等待。无替代的消息会保留，因为没有消息替代它们。',
  counts: {
    unparked: '从搁置列表中取出',
    repeated: '已纠正，但消费者可能收到过错误消息',
    consumed: '因错误消息已不在等待而未完全纠正',
    failed: '未纠正，因为路由失败、拒绝或已暂停',
    passed_over: '未纠正，因为它们发往主题',
    earlier: '早于被替换路由的事件，需要更早的起点',
    inserted: '已放入 FIFO 队列，排在消费者已收到的后续消息之后（如有）',
    unknown_delays: '发送时不带发布者的延迟（如有），因为它未被记录',
    waiting: '等待队列腾出空间',
  },
  sameIds: '更正消息沿用事件的 ID，去重的消费者可能丢弃它。',
  left: '未纠正',
  reasons: { forbidden: '你缺少 redrive 或 purge 权限的事件（有权限的人可以再次纠正）' },
  ways,
  redone: '已纠正',
  last: (when) => `全部纠正的合计。最近一次：${when}`,
  hidden: (count) => `另有 ${whole(count)} 个队列未显示`,
  plugin: {
    only: '如需结束时间（--to）或新的 ID（--new-ids），请使用',
    states: {
      running: 'plugin redo 正在运行，关闭此窗口后会继续。',
      done: 'plugin redo 已完成。',
      cancelled: 'plugin redo 已停止。',
      failed: 'plugin redo 已失败。',
    },
    stop: '停止',
  },
}
