#!/usr/bin/env bash
# Lints the Python, JavaScript and shell files, and type-checks those that are not tests.
# Generated bindings and the files of the first release (exempt.txt) are left out.
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=$PWD/target/toolchains
PATH=$tools/lint-python/bin:$tools/lint-js/node_modules/.bin:$PATH

files() { # files PATHSPEC...
    git ls-files --cached --others --exclude-standard -- "$@" ':!sdk/js/types' ':!sdk/python/bindings' |
        { grep -vxFf .ci/lint/exempt.txt || [ $? = 1 ]; }
}

files '*.sh' | xargs -r shellcheck

files '*.py' | xargs -r ruff check --quiet --no-cache
# One file at a time, because several projects have a module named `plugin`.
files '*.py' ':!tests/examples' ':!tests/integration' ':!host/cli/templates/python/test_*' ':!*/vendor/*' | MYPYPATH=sdk/python:sdk/python/bindings \
    xargs -r -n 1 mypy --strict --follow-imports silent --no-error-summary --cache-dir target/mypy

# The configuration must be next to the packages that it imports.
cp .ci/lint/eslint.config.js "$tools/lint-js/"
files '*.js' '*.mjs' | xargs -r eslint --config "$tools/lint-js/eslint.config.js"

# tsc also reports errors in the exempt files that a checked file imports. Drop only those.
# The templates reach them through a symlink.
errors=$(files '*.js' '*.mjs' '*.ts' ':!tests' ':!.ci' ':!host/cli/templates/*/test.js' |
    xargs -r tsc --noEmit --strict --allowJs --checkJs --skipLibCheck --target es2022 \
        --module preserve --types node --typeRoots "$tools/lint-js/node_modules/@types" 2>&1) ||
    awk -F'(' 'NR == FNR { exempt[$0]; next }
        !/^ / { file = $1; sub(".*/vendor/aedile-plugin", "sdk/js", file); skip = file in exempt }
        !skip { print; failed = 1 }
        END { exit failed }' .ci/lint/exempt.txt - <<<"$errors"
