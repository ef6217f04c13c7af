// Package updatebundle converts between a full bundle and an update bundle, which omits the packages and image layers
// that a site already has.
//
// An update bundle describes each reduced file as the bytes that remain, plus the offsets and digests of the blobs that
// were cut out. The site restores every file byte for byte and then verifies the result like any other bundle. The
// publisher's signature therefore stays valid, reducing a bundle needs no key, and the supply stores complete items.
//
// The manifest of an update bundle is not signed. Nothing that this package returns is trusted until the caller has
// verified the bundle's signature.
package updatebundle
