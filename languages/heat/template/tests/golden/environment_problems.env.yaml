parameters: {p: "{not json", q: 1}
parameter_merge_strategies: {p: merge}
