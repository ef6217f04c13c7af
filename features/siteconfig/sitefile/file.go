// Package sitefile is the one file that describes a site. It parses the file, exports it, compares it with a site and
// applies it.
//
// A key that a file leaves out is left unchanged, and one that it has is the whole value. The type File is the source of
// the parser, the JSON Schema and the reference page. The comments of its fields are the descriptions of the keys, and
// `make docs` copies them to zz_descriptions.go.
package sitefile

import (
	"reflect"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
)

// Format is the version of the file's format.
const Format = 1

// File has the keys of the site file, in the order of an export.
type File struct {
	// Format is the version of the file's format, and may be left out.
	Format int `json:"format,omitzero"`

	sections.Sections

	// Nodes has the keys of noded.yaml that are equal on all nodes, or on those with certain labels.
	Nodes nodesettings.Site `json:"nodes,omitzero"`

	peer.SiteConfig
}

var fileType = reflect.TypeFor[File]()

const formatKey = "format"
