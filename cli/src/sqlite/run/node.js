// Node loads this first under `quorate sqlite run`. The SQLite of better-sqlite3 hides its
// functions, so it gets Quorate's VFS as an extension, as soon as its addon is loaded.
"use strict";

const { createRequire } = require("node:module");

// The program may clear its environment.
const extension = process.env.QUORATE_SQLITE_EXTENSION;

function connect(addon, file) {
  try {
    // Its forks have other names, and an application may have several versions.
    const own = file.match(/^.*\/node_modules\/better-sqlite3[^/]*/)?.[0];
    const Database = createRequire(file)(own ?? "better-sqlite3");
    return new Database(":memory:", { nativeBinding: addon });
  } catch (error) {
    if (!addon.setErrorConstructor) throw error;
    // A bundler has left only the addon. This is how the versions before 13 call it.
    addon.setErrorConstructor(Error);
    const unused = [null, null, null, null]; // a logger, an image and two descriptors
    return new addon.Database(":memory:", ":memory:", true, false, false, 0, ...unused);
  }
}

const dlopen = process.dlopen;
process.dlopen = function (module, file, ...rest) {
  const result = dlopen.call(this, module, file, ...rest);
  const addon = module.exports;
  if (addon?.Database && addon.StatementIterator) {
    try {
      const connection = connect(addon, file);
      connection.loadExtension(extension);
      connection.close();
    } catch (error) {
      // Its databases in the folder are refused then.
      process.stderr.write(`quorate: cannot hook into better-sqlite3: ${error.message}\n`);
    }
  }
  return result;
};
