# Functions on the MysqlCluster and on the writers' history.

# The condition is true for the current spec.
def is_true($type):
  .metadata.generation as $now |
  any(.status.conditions[]?; .type == $type and .status == "True" and .observedGeneration == $now);

def primary_pod: .status | .primary as $primary | first(.instances[]? | select(.address == $primary) | .name);

# The instances match the spec, all replicas follow the primary, and a failover would lose nothing.
def healthy:
  is_true("UpToDate") and is_true("Ready") and is_true("Durable") and is_true("FailoverReady") and
  (.spec.instances.count as $count | .status | .primary as $primary | (.quarantined | length) == 0 and
    (.servers | length == $count and
      all(.state == "Answering" and (.address == $primary or (.role == "Replica" and .source == $primary)))));

# One line with the state of each instance and the progress of the rollout.
def overview:
  .status | . as $status | [.instances[]? | .address as $address | .name + " " + (
    if any($status.quarantined[]?; .address == $address) then "quarantined"
    elif .state == "CatchingUp" then "catching up"
    elif .state == "Running" then .role // .state | ascii_downcase
    else .state | ascii_downcase end)] | join(", ") | (if . == "" then "no instances" else . end) +
  ($status.rollout.progress | if . then " (\(.))" else "" end);

# The figures of each step, from its mark to the next one. $lost lists the confirmed rows that the primary lacks.
def steps($lost):
  (.attempts | sort_by(.end_us)) as $attempts | .marks as $marks | INDEX($lost[]; tojson) as $missing |
  [$attempts[] | select(.outcome == "Acknowledged") | .end_us] as $times |
  [range($marks | length) | $marks[.] as $mark | ($marks[. + 1].at_us // $attempts[-1].end_us) as $until |
    def within: . > $mark.at_us and . <= $until;
    [$attempts[] | select(.end_us | within)] as $inserts | ($inserts | map(select(.outcome == "Acknowledged"))) as $confirmed |
    {
      name: $mark.what,
      seconds: (($until - $mark.at_us) / 1e6 | round),
      pause_ms: ([range(1; $times | length) | select($times[.] | within) | ($times[.] - $times[. - 1]) / 1000 | round] | max),
      failed: (($inserts | length) - ($confirmed | length)),
      confirmed: ($confirmed | length),
      lost: ($confirmed | map(select($missing[.row | tojson])) | length)
    }];
