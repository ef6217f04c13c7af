package supply

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/distribution/reference"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// Needs maps each image or package in use to one of its users. An image's key is its oci.Name or a bare digest, and a
// package's key is NAME_VERSION.
type Needs map[string]string

// Image records a use of an image, such as in a pod's spec or status. Invalid image references are ignored.
func (n Needs) Image(image, who string) {
	if _, rest, ok := strings.Cut(image, "://"); ok { // a runtime's image ID, or a URL such as oci://
		image = rest
	}
	ref, err := reference.ParseAnyReference(image)
	if err != nil {
		return
	}
	if digested, ok := ref.(reference.Digested); ok {
		n[digested.Digest().String()] = who
		return
	}
	named, ok := ref.(reference.Named)
	if !ok {
		return
	}
	name := reference.TagNameOnly(named).String()
	n[name] = who
	if pushed, ok := pushedLocalhostName(name); ok {
		n[pushed] = who
	}
	if host := reference.Domain(named); strings.Contains(host, ":") { // it may be the address of a peer
		if pushed, err := oci.Name(oci.Pushed(strings.TrimPrefix(name, host+"/"))); err == nil {
			n[pushed] = who
		}
	}
}

// Package records that a package version is installed or is needed for a rollback.
func (n Needs) Package(name, version, who string) { n[name+"_"+version] = who }

// anyVersion stands for every version of a package. It is not a valid Debian version.
const anyVersion = "*"

// Application notes that an application is installed. If its version is not known (""), every version of its package is needed.
func (n Needs) Application(name, version string) {
	n.Package(name, cmp.Or(version, anyVersion), "application "+name)
}

// userOf returns one direct user of the item, or "".
func (n Needs) userOf(i Item) string {
	if name, version, _ := i.Package(); i.IsPackage() {
		if i.IsApplication() {
			return cmp.Or(n[name+"_"+version], n[name+"_"+anyVersion])
		}
		return n[name+"_"+version]
	}
	who := cmp.Or(n[i.Name], n[i.Root.String()])
	for d := range i.Blobs { // the manifest of one platform, or the configuration, which is the image's ID
		who = cmp.Or(who, n[d.String()])
	}
	if subject := i.subjectDigest(); subject != "" { // the image itself may come from another registry
		who = cmp.Or(who, n[subject.String()])
	}
	return who
}

// keptByOperator is reported as the user of a pinned item.
const keptByOperator = "`controld supply keep`"

// usersByNeededItem returns the items that must not be removed, each with one of its users.
func (c *Catalog) usersByNeededItem(g ownershipGraph, needs Needs) map[string]string {
	needed := map[string]string{}
	for name, i := range c.Items {
		if i.Kept {
			needed[name] = keptByOperator
		} else if who := needs.userOf(i); who != "" {
			needed[name] = who
		}
	}
	g.propagateKeepReasons(needed)
	return needed
}

// imageReferencePattern matches words that may be image references. Kubernetes operators receive such references in arguments and
// custom resources.
var imageReferencePattern = regexp.MustCompile(`[\w.-][\w./:-]*[:@][\w.:-]+`)

// ImageReferences returns the words in text that may be image references.
func ImageReferences(text string) []string { return imageReferencePattern.FindAllString(text, -1) }
