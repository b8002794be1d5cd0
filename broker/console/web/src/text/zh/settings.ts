export const settings = {
  whole: '留空则使用默认值。',
  unset: { none: '无', never: '永不', unlimited: '不限' },
  asJson: '以 JSON 编辑',
  asFields: '返回表单',
  unsaved: '尚未保存',
  broken: '这不是 JSON',
  discard: '放弃',
  saved: '已保存',
  meanwhile: '期间有人修改了这些设置。放弃你的修改即可看到新的设置。',
  groups: {
    delivery: '投递',
    keeping: '保留',
    limits: '限制',
    letters: '死信',
    push: '推送',
    schema: '模式',
  },
}
