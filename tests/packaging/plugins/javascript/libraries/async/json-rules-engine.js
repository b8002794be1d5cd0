import { Engine } from 'json-rules-engine';

const conditions = { all: [{ fact: 'total', operator: 'greaterThan', value: 5 }] };
const engine = new Engine([{ conditions, event: { type: 'large' } }]);

export default async () => (await engine.run({ total: 7 })).events;
