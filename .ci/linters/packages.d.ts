// The packages that checked files import are not installed here, so they have the type `any`.
declare module '*'
