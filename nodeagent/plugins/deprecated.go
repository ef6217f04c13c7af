package plugins

// Own is the former name of AddBuiltin.
//
// Deprecated: Use [Registry.AddBuiltin].
func (r *Registry) Own(p Plugin) { r.AddBuiltin(p) }
