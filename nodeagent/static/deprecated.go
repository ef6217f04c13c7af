package static

// Wish is the former name of Manifests.
//
// Deprecated: Use [Manifests].
type Wish = Manifests

// Look is the former name of Scan.
//
// Deprecated: Use [Dir.Scan].
func (d *Dir) Look() (m Manifests, changed bool) { return d.Scan() }
