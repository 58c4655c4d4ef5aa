/** What the tools use of Node.js. */
declare const process: { argv: string[]; env: Record<string, string | undefined> };
