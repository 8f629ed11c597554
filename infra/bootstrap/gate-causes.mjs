// Short causes of failed tests for the gate's summary, because CI may keep only a log's end.

const linesMax = 4;
const columnsMax = 300;

/** The first lines of a message, indented to stand below the name of its test. */
export const excerpt = (message) => message.split('\n').map((line) => line.trim())
  .filter((line) => line !== '').slice(0, linesMax)
  .map((line) => `    ${line.slice(0, columnsMax)}`);

/** The first panic of each failed test in the output of `cargo test`, by the test's name. */
export const cargoCauses = (output) => Object.fromEntries(
  [...output.matchAll(/^failures:$(.*?)^test result:/gms)]
    .flatMap(([, report]) => report.split(/^---- /m).slice(1))
    .map((section) => {
      const [name, text = ''] = section.split(' stdout ----\n');
      const cause = /panicked at .*/s.exec(text)?.[0] ?? text;
      return [name, cause.split(/^(?:stack backtrace:|note: run with|failures:|thread ')/m)[0]];
    }));

/** From vitest's output, because its JSON report lacks the errors of a suite's hooks. */
export const fileCause = (output, file) => {
  const lines = output.split('\n');
  const isHeading = (line) => line.startsWith(' FAIL ');
  const at = lines.findIndex((line) => isHeading(line) && line.includes(` ${file} `));
  return at < 0 ? '' : lines.slice(at).find((line) => !isHeading(line));
};
