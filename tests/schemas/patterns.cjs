// Prints seeded random patterns, each with texts that match in JavaScript and texts that do not.
const parts = String.raw`a a b b é - . ^ $ | * + ? *? {2} {1,2} {0,} { } [ab] [^a] [\w-.] [a-] [^] [\b&&]
  \b \B \d \W \s \1 \2 \k<n> \x61 \u0062 \141 \0 \- \<`.split(/\s+/);
const groups = ["(", "(", "(?:", "(?=", "(?!", "(?<=", "(?<!", "(?<n>"];

let seed = 1;
function below(limit) {
  seed = (seed * 48271) % 2147483647;
  return seed % limit;
}
const pick = (list) => list[below(list.length)];
const some = (most, make) => Array.from({ length: below(most + 1) }, make).join("");
const pattern = (depth) => some(5, () => (depth && !below(4) ? `${pick(groups)}${pattern(depth - 1)})` : pick(parts)));

function compiled(source) {
  try {
    return new RegExp(source);
  } catch {
    return undefined;
  }
}

for (let left = Number(process.argv[2]); left > 0;) {
  const source = pattern(3);
  const regex = compiled(source);
  const texts = Array.from({ length: 40 }, () => some(6, () => pick("aaaabbbé1- \n{<")));
  const matching = texts.filter((text) => regex?.test(text));
  const others = texts.filter((text) => !matching.includes(text));
  if (matching.length && others.length) {
    const schema = { items: [{ items: { pattern: source } }, { items: { not: { pattern: source } } }] };
    console.log(JSON.stringify([`pattern ${source}`, schema, [matching, others], [others, matching]]));
    left--;
  }
}
