// Must compile under TypeScript 5's `tsc --module commonjs`, whose defaults are ES5 and a resolution that ignores `exports`.
import { open } from "cairn";

// @ts-expect-error: A channel is a string.
void open({ channel: 1 });
