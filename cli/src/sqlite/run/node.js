// Node loads this first under `quorate sqlite run`. The SQLite of better-sqlite3 hides its
// functions, so it gets Quorate's VFS as an extension, as soon as its addon is loaded.
"use strict";

function reach(addon) {
  // The package sets its own functions before its first connection.
  if (addon.initialize) {
    addon.initialize(Error, Array, Array, Object, Object);
  } else {
    addon.setErrorConstructor(Error); // before version 13
  }
  const unused = [null, null, null, null]; // a logger, an image and two descriptors
  const connection = new addon.Database(":memory:", ":memory:", true, false, false, 0, ...unused);
  connection.loadExtension(process.env.QUORATE_SQLITE_EXTENSION);
  connection.close();
}

const dlopen = process.dlopen;
process.dlopen = function (module, ...rest) {
  const result = dlopen.call(this, module, ...rest);
  const addon = module.exports;
  if (addon?.Database && addon.StatementIterator && (addon.initialize || addon.setErrorConstructor)) {
    try {
      reach(addon);
    } catch (error) {
      // Its databases in the folder are refused then.
      process.stderr.write(`quorate: cannot hook into better-sqlite3: ${error.message}\n`);
    }
  }
  return result;
};
