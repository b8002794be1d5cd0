import { z } from 'zod';

const order = z.object({ id: z.number(), mail: z.email() });

export default () => order.safeParse({ id: '1', mail: 'a@shop.invalid' }).error.issues;
