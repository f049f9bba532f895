# Stands for a message to the team's chat.
set -eu
echo "deployed by $CI_JOB_NAME"
test "$CI_JOB_NAME" = files-provisioner_reads_a_ci_variable-1
