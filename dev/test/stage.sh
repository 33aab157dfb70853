#!/bin/bash
# Runs one function of stages.sh for run.py, which sets these variables:
#
#   BATON_TEST_RUN      a folder that the stages of one run share
#   BATON_TEST_FILTER   the stage's tests, from stages.toml
#
# usage: dev/test/stage.sh STAGE
set -euo pipefail
# shellcheck source=dev/test/stages.sh
. dev/test/stages.sh

"stage_$1"
