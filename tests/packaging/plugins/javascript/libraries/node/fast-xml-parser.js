import { XMLParser } from 'fast-xml-parser';

export default () => new XMLParser().parse('<order><id>1</id><id>2</id></order>');
