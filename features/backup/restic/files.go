package restic

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// Files reads single files of a volume's snapshot. It shows the volume as a restore would, so what the supplement holds is at
// its original path. A path starts at the volume's root, and is never resolved through a symbolic link.
type Files struct {
	repository Repository
	snapshot   string
	empty      bool
	// supplement is the name of that directory, if there is one. moved has its entries for directories, and packed those for
	// the first names of files, in the order of their data.
	supplement    string
	moved, packed []entry
	// packedAt has the position in packed for each name of such a file.
	packedAt map[string]int
}

// OpenFiles reads the description of a snapshot. Neither it nor the result takes a lock.
func (r Repository) OpenFiles(ctx context.Context, snapshot string) (*Files, error) {
	if err := checkSnapshotID(snapshot); err != nil {
		return nil, err
	}
	root, _, err := r.readRoot(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	f := &Files{repository: r, snapshot: snapshot, empty: root.Empty, packedAt: map[string]int{}}
	if root.Supplement == nil {
		return f, nil
	}
	f.supplement = root.Supplement.Name
	if err := f.readSupplement(ctx, indexName, f.readIndex); err != nil {
		return nil, fmt.Errorf("read the index of %s: %w", f.supplement, err)
	}
	return f, nil
}

func (f *Files) readSupplement(ctx context.Context, name string, read func(io.Reader) error) error {
	return consume(func(w io.Writer) error { return f.repository.Dump(ctx, f.snapshot, f.supplement+"/"+name, w) }, read)
}

func (f *Files) readIndex(index io.Reader) error {
	for decoder := json.NewDecoder(index); ; {
		var e entry
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		switch first, isPacked := f.packedAt[string(e.LinkTo)]; {
		case e.Holder != "":
			f.moved = append(f.moved, e)
		case e.Packed != nil:
			f.packedAt[string(e.Path)] = len(f.packed)
			f.packed = append(f.packed, e)
		case isPacked && e.Type == 0:
			f.packedAt[string(e.Path)] = first
		}
	}
}

// List visits the entries of a directory, or the file itself if it is no directory.
func (f *Files) List(ctx context.Context, name string, visit func(sitebackup.File) error) error {
	name = belowRoot(name)
	file, err := f.stat(ctx, name)
	if err != nil {
		return err
	}
	if file.Type != sitebackup.TypeDirectory {
		return visit(file)
	}
	if f.empty {
		return nil
	}
	err = f.repository.readTree(ctx, f.snapshot, f.locate(name), func(file sitebackup.File) error {
		if name == "" && file.Name == f.supplement {
			return nil
		}
		return visit(file)
	})
	if err != nil {
		return err
	}
	for _, child := range f.childrenInSupplement(name) {
		file, err := f.stat(ctx, child)
		if errors.Is(err, missingFileError{child}) { // The pod of a live volume has deleted it during the backup.
			continue
		}
		if err != nil {
			return err
		}
		if err := visit(file); err != nil {
			return err
		}
	}
	return nil
}

// Dump writes the contents of a regular file.
func (f *Files) Dump(ctx context.Context, name string, w io.Writer) error {
	name = belowRoot(name)
	file, err := f.stat(ctx, name)
	switch {
	case err != nil:
		return err
	case file.Type == sitebackup.TypeDirectory:
		return fmt.Errorf("%q is a directory: name a file in it, or restore the volume with `controld backup restore --pvc`", shortenMiddle("/"+name))
	case file.LinkTarget != "":
		return fmt.Errorf("%q is a symbolic link to %q: name the file itself", shortenMiddle("/"+name), shortenMiddle(file.LinkTarget))
	case file.Type != sitebackup.TypeRegular:
		return fmt.Errorf("%q has the type %s: name a regular file", shortenMiddle("/"+name), file.Type)
	}
	position, isPacked := f.packedAt[name]
	if !isPacked {
		return f.repository.Dump(ctx, f.snapshot, f.locate(name), w)
	}
	return f.readSupplement(ctx, packedName, func(r io.Reader) error {
		packed := bufio.NewReader(r)
		for range position {
			if err := readExtents(packed, func(extent, io.Reader) error { return nil }); err != nil {
				return err
			}
		}
		return expandExtents(packed, w, file.Bytes)
	})
}

// belowRoot returns a clean path without a leading slash. The root is the empty path.
func belowRoot(name string) string { return path.Clean("/" + name)[1:] }

func parentOf(name string) string { return belowRoot(path.Dir(name)) }

// locate returns the path in the snapshot. A moved directory comes before those that were moved out of it.
func (f *Files) locate(name string) string {
	for _, e := range slices.Backward(f.moved) {
		dir := string(e.Path)
		if rest, ok := strings.CutPrefix(name+"/", dir+"/"); ok {
			return path.Join(f.supplement, e.Holder, path.Base(dir), rest)
		}
	}
	return name
}

func (f *Files) childrenInSupplement(dir string) (names []string) {
	for name := range f.packedAt {
		names = append(names, name)
	}
	for _, e := range f.moved {
		names = append(names, string(e.Path))
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return parentOf(name) != dir })
}

func (f *Files) stat(ctx context.Context, name string) (found sitebackup.File, err error) {
	if name == "" {
		return sitebackup.File{Type: sitebackup.TypeDirectory}, nil
	}
	if position, ok := f.packedAt[name]; ok {
		file := f.packed[position].Packed
		return newFile(path.Base(name), sitebackup.TypeRegular, file.Size, file.metadata), nil
	}
	if top, _, _ := strings.Cut(name, "/"); !f.empty && top != f.supplement {
		err = f.repository.readTree(ctx, f.snapshot, parentOf(f.locate(name)), func(file sitebackup.File) error {
			if file.ExactName() == path.Base(name) {
				found = file
			}
			return nil
		})
	}
	if errors.Is(err, errNoDirectory) || err == nil && found.Type == "" {
		return found, missingFileError{name}
	}
	return found, err
}

type missingFileError struct{ name string }

func (e missingFileError) Error() string {
	return fmt.Sprintf("the saved volume has no %q: see `controld backup ls`; a path starts at the volume's root, and cannot lead through a symbolic link",
		shortenMiddle("/"+e.name))
}
