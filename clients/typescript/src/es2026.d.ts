// The parts of ES2026 that the library uses. TypeDoc needs TypeScript 6, which does not accept "es2026" in tsconfig.json.

interface JSON {
  parse(text: string, reviver: (key: string, value: unknown, context: { source?: string }) => unknown): unknown;
  rawJSON(text: string): object;
}
