package application

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

// CheckBundle compares the images that the applications in a bundle use with those in the bundle and at a site. It calls
// notice for each image that an application would lack. It returns the images that only the site has, each with the
// file name of a package that uses it.
func CheckBundle(bundle archive.Tree, site inventory.Inventory, notice func(text string)) (fromSite map[string]string, err error) {
	bundled, err := listImages(bundle, "images")
	if err != nil {
		return nil, err
	}
	check := bundleCheck{site: site, bundled: bundled, siteBlobs: site.Blobs(), notice: notice, fromSite: map[string]string{}}
	for p, err := range apt.Paragraphs(bundle["Packages"].Reader()) {
		if err != nil {
			return nil, fmt.Errorf("read the bundle's index: %w", err)
		}
		if p.Get(pack.ApplicationField) == "" {
			continue
		}
		file := p.Get("Filename")
		if err := check.checkPackage(p, bundle[file]); errors.Is(err, updatebundle.ErrXZ) {
			notice(fmt.Sprintf("%s: its images are neither checked nor reduced, because %v", file, err))
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return check.fromSite, nil
}

// bundleCheck is the state of one call of CheckBundle.
type bundleCheck struct {
	site inventory.Inventory
	// bundled has the bundle's own image archives. Images in other application packages do not count, because they enter
	// the supply only if that package is installed.
	bundled   inventory.Inventory
	siteBlobs map[digest.Digest]int64
	notice    func(text string)
	fromSite  map[string]string
}

// checkPackage checks one application package, given its entry in the bundle's index.
func (c bundleCheck) checkPackage(entry apt.Paragraph, deb archive.File) error {
	var o archive.Opened
	defer o.Close()
	files, err := updatebundle.PackageFiles(&o, deb)
	if err != nil {
		return err
	}
	file, dir := entry.Get("Filename"), applicationsDir+entry.Get("Package")
	packed, err := listImages(files, dir+"/images")
	if err != nil {
		return err
	}
	text, err := files[dir+"/manifests.yaml"].ReadAll(maxManifestsSize)
	if err != nil {
		return err
	}
	objects, err := applications.AllObjects(text)
	if err != nil {
		return err
	}
	required, err := requiredImages(objects)
	if err != nil {
		return err
	}
	users := possibleImageReferences(objects)
	maps.Copy(users, required)
	deleteImages(users, strings.Fields(entry.Get(skippedImagesField)))
	var possible []string
	for _, name := range slices.Sorted(maps.Keys(users)) {
		switch {
		case packed.HasImage(name) || c.bundled.HasImage(name):
		case c.site.HasImage(name):
			c.fromSite[name] = file
		case required[name] != "":
			c.notice(fmt.Sprintf("%s: image %s of %s is neither packed nor in the inventory: add its archive to a bundle", file, name, users[name]))
		default:
			possible = append(possible, name+" in "+users[name])
		}
	}
	if len(possible) > 0 {
		c.notice(fmt.Sprintf("warning: these values in %s look like images, and are neither packed nor in the inventory:\n  %s\nadd the archives of those that the application needs to a bundle",
			file, strings.Join(possible, "\n  ")))
	}
	atSite := func(d digest.Digest) bool { return c.siteBlobs[d] > 0 }
	if updatebundle.IsCompressedPackage(deb) && !atSite(digest.NewDigestFromEncoded(digest.SHA256, entry.Get("SHA256"))) && slices.ContainsFunc(slices.Collect(maps.Keys(packed.Blobs())), atSite) {
		c.notice(file + ": the site has some of its layers, but they cannot be left out of a compressed package: build it with `tripod-pack application --inventory FILE`")
	}
	return nil
}

// listImages returns the images of the archives in a directory of t.
func listImages(t archive.Tree, dir string) (list inventory.Inventory, err error) {
	var o archive.Opened
	defer o.Close()
	for name, f := range t {
		if path.Dir(name) != dir {
			continue
		}
		_, images, err := pack.ReadImages(&o, f)
		if err != nil {
			return list, fmt.Errorf("%s: %w", name, err)
		}
		for _, image := range images {
			item := inventory.Item{Kind: inventory.Image, Name: image.Name, Blobs: map[digest.Digest]int64{}}
			for d, part := range image.Parts {
				item.Blobs[d] = part.Size
			}
			list.Items = append(list.Items, item)
		}
	}
	return list, nil
}
