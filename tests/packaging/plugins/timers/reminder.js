// Reminds of an order that is not paid within a second.
export default class Reminder {
  static description = { name: 'reminder-js', version: '1.0.0', summary: 'Reminds of orders.' };
  wishes = { attributes: ['type', 'subject'], body: true };

  /**
   * @param {import('../../../../sdk-wit/javascript/src/index.js').Event} event
   * @param {import('../../../../sdk-wit/javascript/src/index.js').State} state
   */
  handle(event, state) {
    const { type, subject = '' } = event.attributes;
    const at = event.acceptedAt.getTime() + (type === 'order' ? 1000 : 0);
    if (type === 'paid') state.cancelTimer(subject);
    else state.setTimer(subject, at, event.json());
    return [];
  }

  onTimer() {
    return [{ attributes: { type: 'reminder' } }];
  }
}
