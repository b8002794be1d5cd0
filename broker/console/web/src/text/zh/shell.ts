export const now = '现在'

export const units = { day: '天', hour: '小时', minute: '分', second: '秒' }

export const perSecond = '/秒'

export const range = '图表的时间范围'

export const nav = {
  main: '主导航',
  overview: '概览',
  topology: '拓扑',
  topics: '主题',
  queues: '队列',
  changes: '变更',
  links: '链路',
  schedules: '定时',
  alarms: '告警',
  plugins: '插件',
  cluster: '集群',
  access: '权限',
  firing: '正在触发的告警',
  find: '查找…',
  menu: '菜单',
  live: '实时',
  paused: '已暂停',
  pause: '暂停刷新 (p)',
  resume: '恢复刷新 (p)',
  dark: '深色主题',
  light: '浅色主题',
  signOut: '退出登录',
  docs: '文档',
  account: (number: string) => `账户 ${number}`,
  skip: '跳到正文',
}

export const state = {
  inputChanged: '输入已更改，请重新运行以查看结果。',
  offline: '已断开',
  loading: '加载中',
  stale: (age: string) => `以下数据是 ${age}前的。服务器拒绝了新的请求：`,
  silent: '服务器没有响应',
  silentWhy: '它可能正在重启，或者网络中断。页面会自动重试。',
  changed: '有人在此期间创建或更改了它。请重新查看后再试。',
  forbidden: '你没有这项权限',
  gone: '它不存在',
  failed: '服务器拒绝了这个请求',
  askFor: '权限管理员可以把下面的语句加入你的某个策略：',
  request: '请求',
  again: '重试',
  outdated: '控制台的这一部分无法加载',
  outdatedWhy: '服务器可能已经换了版本。',
  reload: '刷新页面',
}

export const signIn = {
  title: '登录',
  why: '这台服务器需要令牌：用户的令牌，或运维人员的令牌。',
  refused: '服务器不认识这个令牌，或者令牌已过期。',
  token: '令牌',
  go: '登录',
  without: '不使用令牌继续',
  plain: '此连接没有加密：监听网络的人可以读到令牌。',
  how: '运维人员可以为你创建：',
}

export const actions = {
  cancel: '取消',
  close: '关闭',
  save: '保存',
  create: '创建',
  remove: '删除',
  edit: '编辑',
  more: '更多',
  copy: '复制',
  copied: '已复制',
  typeName: (name: string) => `输入 ${name} 以确认`,
  all: '全部',
  back: '上一页',
  next: '下一页',
}

export const objectKinds: Record<string, string> = {
  node: '节点',
  group: '组',
  link: '链路',
  user: '用户',
}
