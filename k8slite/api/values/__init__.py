"""Single values of fields, parsed as Go parses them: quantities, durations, names."""
