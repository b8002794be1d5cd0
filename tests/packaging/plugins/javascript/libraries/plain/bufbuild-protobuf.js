import { create, toBinary } from '@bufbuild/protobuf';
import { DurationSchema } from '@bufbuild/protobuf/wkt';

export default () => [...toBinary(DurationSchema, create(DurationSchema, { seconds: 150n }))];
