export const verdicts = {
  none: '没有你有权查看的订阅对这个事件做出决定。',
  forgotten: '以前的订阅',
  outcomes: {
    delivered: '已投递',
    filtered: '不需要',
    dropped: '被插件丢弃',
    parked: '已搁置',
    waiting: '尚未处理',
    skipped: '已跳过',
    rejected: '被拒绝',
  },
  places: {
    ready: '待消费',
    delayed: '延迟',
    leased: '处理中',
    parked: '在搁置列表中',
    gone: '已离开：已确认、过期或转走',
    carried: '已送往另一个组',
  },
  fuel: (count: string) => `${count} 条指令`,
  clause: (place: string, wanted: string, found: string) =>
    `${place} 要求 ${wanted}，事件中${found === 'nothing there' ? '没有' : `是 ${found}`}`,
}
