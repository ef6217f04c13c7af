// Package pack makes what is carried to a site: keys, and bundles that they sign. A bundle is a flat apt repository whose
// InRelease also names archives of images and other files; supply/intake reads it.
//
// The same inputs give the same bytes: nothing of the clock, the user, the umask or the order of arguments is written.
package pack
