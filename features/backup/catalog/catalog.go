// Package catalog reads and writes the marker, the manifests, the pins and the checks of a backup destination, and chooses
// the repositories and their passwords. It does not run restic. Callers must ensure that a destination has only one writer.
package catalog

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Catalog is the contents of a destination.
type Catalog struct {
	Store sitebackup.ObjectStore
	// Password opens the site repository. Without it, manifests are not authenticated and cannot be written.
	Password sitebackup.Secret
	// OwnClusters, unless it is nil, has the clusters whose sets may be deleted. The other sets are listed as inherited.
	OwnClusters []string
}

// ErrCorrupt means that a file was read, but its contents are invalid.
var ErrCorrupt = errors.New("the file is corrupt")

const maxDocumentBytes = 64 << 20

// documentLimits apply before a document is authenticated. A set has about 40 keys and values for each volume.
var documentLimits = inputlimit.Limits{Bytes: maxDocumentBytes, Depth: 200, Values: 4_000_000}

// namePattern matches the names of sets, repositories and snapshots. Each is one element of a path.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,127}$`)

func validateNames(names ...string) error {
	for _, name := range names {
		if !namePattern.MatchString(name) {
			return fmt.Errorf("%.128q is not a valid name at a backup destination", name)
		}
	}
	return nil
}

// PasswordOf returns the password of a repository. A volume's password does not reveal any other.
func (c Catalog) PasswordOf(repository string) sitebackup.Secret {
	if c.Password == "" || IsSite(repository) {
		return c.Password
	}
	return sitebackup.Secret(hex.EncodeToString(c.deriveKey("repository " + repository)))
}

func (c Catalog) deriveKey(purpose string) []byte {
	key, err := hkdf.Key(sha256.New, []byte(c.Password), nil, "tripod backup "+purpose, sha256.Size)
	if err != nil {
		panic(err) // Only FIPS mode refuses an input, and UnsealPassword returns no password that short.
	}
	return key
}

func (c Catalog) read(ctx context.Context, name string) ([]byte, error) {
	r, err := c.Store.Get(ctx, name, 0, 0)
	if err != nil { // The store's errors name the object.
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(io.LimitReader(r, maxDocumentBytes))
}

func (c Catalog) write(ctx context.Context, name string, content []byte) error {
	if len(content) > maxDocumentBytes {
		return fmt.Errorf("write %s: it is larger than the limit of %d MiB", name, maxDocumentBytes>>20)
	}
	return c.Store.Put(ctx, name, bytes.NewReader(content), int64(len(content)))
}

func readJSON[T any](ctx context.Context, c Catalog, name string) (value T, err error) {
	content, err := c.read(ctx, name)
	if err != nil {
		return value, err
	}
	if documentLimits.DecodeJSON(content, &value) != nil {
		return value, fmt.Errorf("read %s: %w", name, ErrCorrupt)
	}
	return value, nil
}

func writeJSON[T any](ctx context.Context, c Catalog, name string, value T) error {
	content, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return c.write(ctx, name, append(content, '\n'))
}

// names returns the sorted names of the files in dir, without the suffix. It skips the files of other programs.
func (c Catalog) names(ctx context.Context, dir, suffix string) (names []string, err error) {
	err = c.Store.List(ctx, dir, func(o sitebackup.Object) error {
		if name, ok := strings.CutSuffix(strings.TrimPrefix(o.Name, dir+"/"), suffix); ok && namePattern.MatchString(name) {
			names = append(names, name)
		}
		return nil
	})
	slices.Sort(names)
	return names, err
}

func (c Catalog) newerFormatError(name string, format int) error {
	return fmt.Errorf("%s at %s has format %d, which needs a later release of controld: install that release", name, c.Store, format)
}
