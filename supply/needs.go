package supply

import (
	"cmp"
	"strings"

	"github.com/distribution/reference"

	"github.com/tripod-cluster/tripod/supply/oci"
)

// Needs says who needs what: an image by its oci.Name or by a digest alone, a package as NAME_VERSION.
type Needs map[string]string

// Image notes that someone names an image, as a pod's spec or status does. Text that is no image reference is ignored.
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
	if host := reference.Domain(named); strings.Contains(host, ":") { // it may be the address of a peer
		if pushed, err := oci.Name(oci.Pushed(strings.TrimPrefix(name, host+"/"))); err == nil {
			n[pushed] = who
		}
	}
}

// Package notes that someone has a package, or may go back to it.
func (n Needs) Package(name, version, who string) { n[name+"_"+version] = who }

// anyVersion cannot be a Debian version.
const anyVersion = "*"

// Application notes that an application is installed. If its version is not known (""), every version of its package is needed.
func (n Needs) Application(name, version string) {
	n.Package(name, cmp.Or(version, anyVersion), "application "+name)
}

// of returns one of those who need the item directly, or "".
func (n Needs) of(i Item) string {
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
	if subject := i.subject(); subject != "" { // the image itself may come from another registry
		who = cmp.Or(who, n[subject.String()])
	}
	return who
}

// keptByOperator is who needs a pinned item.
const keptByOperator = "`controld supply keep`"

// neededBy returns the items that must not be removed, each with one of those who need it.
func (c *Catalog) neededBy(g graph, needs Needs) map[string]string {
	needed := map[string]string{}
	for name, i := range c.Items {
		if i.Kept {
			needed[name] = keptByOperator
		} else if who := needs.of(i); who != "" {
			needed[name] = who
		}
	}
	g.inherit(needed)
	return needed
}
