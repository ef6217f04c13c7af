package deviceplugins

// ErrAway is the former name of ErrDisconnected.
//
// Deprecated: Use [ErrDisconnected].
var ErrAway = ErrDisconnected
