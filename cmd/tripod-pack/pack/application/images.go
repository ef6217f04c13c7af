package application

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// requiredImages maps each image in a pod template to the first object that uses it.
func requiredImages(objects []object) (map[string]string, error) {
	all := map[string]string{}
	for _, o := range slices.Backward(objects) {
		if o.GetKind() == "CustomResourceDefinition" {
			continue
		}
		for _, image := range imagesIn(o.Object) {
			name, err := oci.Name(image)
			if err == nil {
				all[name] = kindAndName(o)
			} else if scheme.Scheme.Recognizes(o.GroupVersionKind()) { // custom resources, such as policies, may have patterns in this field
				return nil, fmt.Errorf("%s: %w", kindAndName(o), err)
			}
		}
	}
	return all, nil
}

// skippedImagesField is the control field that passes Recipe.SkipImages to CheckBundle, separated by spaces.
const skippedImagesField = "Tripod-Skipped-Images"

// deleteImages deletes images from a map whose keys are normalized image names.
func deleteImages(from map[string]string, images []string) {
	for _, image := range images {
		if name, err := oci.Name(image); err == nil {
			delete(from, name)
		}
	}
}

// imagesIn returns the images of all pod specs in value. It recognizes a pod spec at any depth by its containers field,
// because custom resources have pod templates too.
func imagesIn(value any) (images []string) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			images = append(images, imagesIn(item)...)
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			images = append(images, imagesIn(v[key])...)
		}
		if _, isSpec := v["containers"].([]any); !isSpec {
			break
		}
		for _, at := range [][]string{{"initContainers", "image"}, {"containers", "image"}, {"ephemeralContainers", "image"}, {"volumes", "image", "reference"}} {
			items, _ := v[at[0]].([]any)
			for _, item := range items {
				fields, _ := item.(map[string]any)
				if image, ok, _ := unstructured.NestedString(fields, at[1:]...); ok {
					images = append(images, image)
				}
			}
		}
	}
	return images
}

// imageSet holds a package's image archives by file name, and their images by image name.
type imageSet struct {
	files  archive.Tree
	images map[string]oci.Image
}

func (s imageSet) add(o *archive.Opened, f archive.File) error {
	f, images, err := pack.ReadImages(o, f)
	if err != nil {
		return err
	}
	for _, i := range images {
		if other, ok := s.images[i.Name]; ok && other.Root != i.Root {
			return fmt.Errorf("another archive has a different image named %s: leave one out", i.Name)
		}
		s.images[i.Name] = i
	}
	sum, err := f.Digest()
	if err == nil {
		s.files[fmt.Sprintf("%.40s-%.12s.tar", path.Base(oci.Repository(images[0].Name)), sum.Encoded())] = f
	}
	return err
}

// has reports whether the set contains the named image, by tag or by digest.
func (s imageSet) has(name string) bool {
	_, sum, _ := strings.Cut(name, "@")
	for _, i := range s.images {
		if _, isPart := i.Parts[digest.Digest(sum)]; oci.Repository(i.Name) == oci.Repository(name) && (isPart || sum == "" && i.Name == name) {
			return true
		}
	}
	return false
}

// collectImageArchives returns the archives that go into the package.
func (r Recipe) collectImageArchives(ctx context.Context, o *archive.Opened, objects []object) (archive.Tree, error) {
	wanted, err := requiredImages(objects)
	if err != nil {
		return nil, err
	}
	mentioned := possibleImageReferences(objects)
	for _, image := range r.SkipImages {
		if name, err := oci.Name(image); err != nil || wanted[name] == "" && mentioned[name] == "" {
			return nil, fmt.Errorf("--skip-image %q: the manifests name no such image: give its full name and tag", image)
		}
	}
	deleteImages(wanted, r.SkipImages)
	deleteImages(mentioned, r.SkipImages)
	var site inventory.Inventory
	searched := "the package"
	if r.Inventory != "" {
		if site, err = inventory.Read(r.Inventory); err != nil {
			return nil, err
		}
		searched = "the package or the inventory"
	}
	s := imageSet{archive.Tree{}, map[string]oci.Image{}}
	for _, file := range r.Images {
		f, err := o.File(file)
		if err == nil {
			err = s.add(o, f)
		}
		if err != nil {
			return nil, fmt.Errorf("--image %s: %w", file, err)
		}
	}
	var missing string
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		switch {
		case s.has(name):
		case site.HasImage(name) && !r.Pull: // --pull fetches it anyway, because its tag may have moved
			r.printNotice("image %s of %s is left out, because the site has it", name, wanted[name])
		case r.WithoutImages:
			r.printNotice("image %s of %s is not in %s: the cluster must already have it", name, wanted[name], searched)
		case r.Pull:
			r.printNotice("pulling %s", name)
			f, err := pullImage(ctx, o, name, r.Architectures)
			if err == nil {
				err = s.add(o, f)
			}
			if err != nil {
				return nil, fmt.Errorf("pull %s of %s: %w", name, wanted[name], err)
			}
		default:
			missing += fmt.Sprintf("  %s (%s)\n", name, wanted[name])
		}
	}
	var possible []string
	for _, name := range slices.Sorted(maps.Keys(mentioned)) {
		if wanted[name] == "" && !s.has(name) && !site.HasImage(name) {
			possible = append(possible, name+" in "+mentioned[name])
		}
	}
	if len(possible) > 0 {
		r.printNotice("warning: these values look like images, and are not in %s:\n  %s\nadd those that the application needs with --image ARCHIVE; a value without a tag is shown with :latest",
			searched, strings.Join(possible, "\n  "))
	}
	if missing == "" {
		return s.files, nil
	}
	if len(s.images) > 0 {
		missing += "the archives have: " + strings.Join(slices.Sorted(maps.Keys(s.images)), ", ") + "\n"
	}
	if r.Inventory != "" {
		return nil, fmt.Errorf("these images are neither in an archive nor in the inventory:\n%sadd each with --image ARCHIVE, fetch them with --pull, or use --without-images if a bundle brings them; skip a placeholder with --skip-image NAME", missing)
	}
	return nil, fmt.Errorf("these images are not in any archive:\n%sadd each with --image ARCHIVE, fetch them with --pull, or use --without-images if the cluster already has them; skip a placeholder with --skip-image NAME", missing)
}
