declare module 'object-inspect' {
  // biome-ignore lint/style/noDefaultExport: the library has one
  export default function inspect(value: unknown, options?: object): string;
}
