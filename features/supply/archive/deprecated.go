package archive

// Small is the former name of ReadAll.
//
// Deprecated: Use [File.ReadAll].
func (f File) Small(limit int64) ([]byte, error) { return f.ReadAll(limit) }
