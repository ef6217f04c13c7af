package recall

// Shelf is the former name of Checkpoint.
//
// Deprecated: Use [Checkpoint].
type Shelf = Checkpoint

// Thing is the former name of ObjectKey.
//
// Deprecated: Use [ObjectKey].
type Thing = ObjectKey

// Keep is the former name of Save.
//
// Deprecated: Use [Checkpoint.Save].
func (c Checkpoint) Keep(key ObjectKey, v any) error { return c.Save(key, v) }
