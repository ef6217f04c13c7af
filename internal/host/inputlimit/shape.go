package inputlimit

// Shape has the counts of an input from which the cost of decoding it follows.
type Shape struct {
	// Values is the number of keys and values.
	Values int
	// ListItems is the number of the items of all lists.
	ListItems int
	// PathBytes is the total length of the paths that lead to the values. Errors repeat a path for each value below it, and
	// so does indentation.
	PathBytes int
	// HugeNumbers has the keys that lead to each JSON number or string that would be too costly to parse as a Kubernetes
	// quantity. Elsewhere, such text is harmless. The list ends after MaxHugeNumbers entries.
	HugeNumbers [][]string
}

// pathBytesPerLevel stands for a separator or an index, and for the indentation of one level.
const pathBytesPerLevel = 4

// position is the place of a key or value in its document.
type position struct {
	depth, pathBytes  int
	isKey, isListItem bool
}

var top = position{depth: 1}

func (p position) key() position { return position{depth: p.depth + 1, isKey: true} }

func (p position) member(keyBytes int) position {
	return position{depth: p.depth + 1, pathBytes: p.pathBytes + pathBytesPerLevel + keyBytes}
}

func (p position) item() position {
	return position{depth: p.depth + 1, pathBytes: p.pathBytes + pathBytesPerLevel, isListItem: true}
}

// add counts one key or value.
func (s *Shape) add(l *Limits, at position) error {
	s.Values++
	s.PathBytes += at.pathBytes
	if at.isListItem {
		s.ListItems++
	}
	switch {
	case at.depth > l.Depth:
		return exceeded("it is nested more than %d levels deep: check its brackets, indentation and YAML aliases", l.Depth)
	case s.Values > l.Values:
		return exceeded("it has more than %d keys and values: %s", l.Values, l.NextStep)
	case l.ListItems > 0 && s.ListItems > l.ListItems:
		return exceeded("its lists have more than %d items together: %s", l.ListItems, l.NextStep)
	case l.PathBytes > 0 && s.PathBytes > l.PathBytes:
		return exceeded("the paths to its values take more than %s together: use shorter keys, or fewer levels", formatSize(l.PathBytes))
	}
	return nil
}
