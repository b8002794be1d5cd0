export const compose = {
  type: '类型',
  data: '数据',
  base64: '数据（base64）',
  asText: '这不是 JSON，将作为文本发送。',
  attributes: '决定去向的属性',
  attributesTitle: '属性',
  about: {
    routingkey: '用点分隔的词',
    tags: '用逗号分隔的词',
    partitionkey: '让相关事件保持在一起',
    priority: '0 到 31',
  },
  bytes: (size: string) => `${size} 二进制数据`,
  copyEvent: '复制事件',
}
