"use strict";

const { version, peerDependencies } = require("./package.json");

/** @returns {string} */
exports.binaryPath = function binaryPath() {
  const platform = `${process.platform}-${process.arch}`;
  const name = `hqueue-server-${platform}`;
  if (!(name in peerDependencies)) {
    throw new Error(`hqueue-server has no binary for ${platform}; see docs/install.md for the image and for building from source`);
  }
  const advice = `install the file ${name}-${version}.tgz beside hqueue-server`;
  let installed;
  try {
    installed = require(`${name}/package.json`).version;
  } catch (cause) {
    throw new Error(`the package ${name} is missing: ${advice}`, { cause });
  }
  if (installed !== version) {
    throw new Error(`the package ${name} has version ${installed}: ${advice}`);
  }
  return require.resolve(`${name}/hqueue`);
};
