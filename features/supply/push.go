package supply

import (
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// Source says how an item came into the supply. It is empty for an item that 0.2.0 or an earlier release added.
type Source string

// The values of Item.Source.
const (
	AddedByRoot Source = "root" // on a peer's admin socket
	Pushed      Source = "push" // through the registry
)

// sandboxImage comes with noded's package, but a pod that always pulls it would replace the node's copy.
const sandboxImage = oci.Local + "/pause:1"

// ErrProtected means that a push would replace an image that a pusher must not change.
var ErrProtected = errors.New("a push cannot replace this image")

// ProtectedError returns ErrProtected for an image. reason completes "because".
func ProtectedError(name, reason string) error {
	return fmt.Errorf("%s: %w, because %s: push under a new tag, or add the image as root on a peer with `controld supply add`", name, ErrProtected, reason)
}

// IsRoots reports whether root is known to have added the item. Only root could ever add a signed one.
func (i Item) IsRoots() bool { return i.Source == AddedByRoot || i.Signer != Signer{} }

// Changes reports whether adding a pushed image would give its tag other content, or content for the first time.
func (c *Catalog) Changes(pushed Item) bool {
	return oci.Tag(pushed.Name) != "" && (c.Items[pushed.Name].Root != pushed.Root || len(c.ReplacedBy(pushed)) > 0)
}

// ReplacedBy returns the images whose names would resolve to the pushed image's content instead of their own.
func (c *Catalog) ReplacedBy(pushed Item) (replaced []Item) {
	for _, name := range []string{pushed.Name, localhostName(pushed.Name)} {
		if old, exists := c.Items[name]; exists && !old.IsPackage() && old.Root != pushed.Root {
			replaced = append(replaced, old)
		}
	}
	return replaced
}

// CheckPush fails if a pushed image would replace one that root has added.
func (c *Catalog) CheckPush(i Item) error {
	if i.Source != Pushed {
		return nil
	}
	if i.Name == sandboxImage && c.Changes(i) {
		return ProtectedError(i.Name, "every pod's sandbox runs it")
	}
	for _, old := range c.ReplacedBy(i) {
		if old.IsRoots() {
			return ProtectedError(old.Name, "root has added it")
		}
	}
	return nil
}
