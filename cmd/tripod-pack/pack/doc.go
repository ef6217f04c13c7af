// Package pack builds signed bundles for air-gapped installation, and the keys that sign them. A bundle is a flat apt
// repository whose InRelease also lists image archives and other files; features/supply/intake reads it.
//
// Builds are reproducible: the output does not depend on the clock, the user, the umask or the order of the inputs.
package pack
