package supply

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// latestPackages returns the highest version of each package in each suite. For a system package it returns the previous version too:
// hosts do not report which version they have, and a rollback of `controld upgrade --system` needs it.
func (c *Catalog) latestPackages(needed map[string]string) (current []string) {
	lines := map[string][]Item{}
	for _, i := range c.Items {
		if name, _, architecture := i.Package(); i.IsPackage() {
			line := name + "_" + architecture + "/" + i.EffectiveSuite()
			lines[line] = append(lines[line], i)
		}
	}
	for _, versions := range lines {
		slices.SortFunc(versions, func(a, b Item) int {
			_, x, _ := a.Package()
			_, y, _ := b.Package()
			return apt.Compare(y, x)
		})
		current = append(current, versions[0].key())
		reported := versions[0].IsApplication() || slices.ContainsFunc(versions, func(i Item) bool { return !i.Kept && needed[i.key()] != "" })
		if !reported && len(versions) > 1 {
			current = append(current, versions[1].key())
		}
	}
	return current
}

var (
	tagWordPattern    = regexp.MustCompile(`[0-9A-Za-z]+`)
	commitIDPattern   = regexp.MustCompile(`^g?[0-9a-f]{7,}$`)
	tagVersionPattern = regexp.MustCompile(`v?[0-9]+(\.[0-9]+)*`)
)

// tagSeries reduces a tag to its form, in which "*" stands for a version number and "#" for a commit ID. So 15 and v16.2
// are of one series, while 16-alpine and latest are each of another.
func tagSeries(tag string) string {
	tag = tagWordPattern.ReplaceAllStringFunc(tag, func(word string) string {
		if commitIDPattern.MatchString(word) && strings.ContainsAny(word, "abcdefg") {
			return "#"
		}
		return word
	})
	return tagVersionPattern.ReplaceAllString(tag, "*")
}

// latestImages returns the images that nothing supersedes. A tag is superseded by a tag of the same repository and series
// that was added later and is not a lower version. An untagged image is superseded by any later image of its repository.
// Attachments and the children of an index follow their owners, and supersede nothing.
func (c *Catalog) latestImages(g ownershipGraph) (current []string) {
	type image struct {
		Item
		repository, tag, series string
	}
	var images []image
	for name, i := range c.Items {
		if !i.IsPackage() && i.subjectDigest() == "" && len(g.ownersByDependent[name]) == 0 {
			tag := oci.Tag(name)
			images = append(images, image{i, oci.Repository(name), strings.TrimPrefix(tag, "v"), tagSeries(tag)})
		}
	}
	slices.SortFunc(images, func(a, b image) int { return cmp.Compare(b.Serial, a.Serial) })
	newer := map[string][]image{} // the current images so far, by repository
	for _, i := range images {
		supersedes := func(other image) bool {
			return other.Serial > i.Serial &&
				(i.series == "" || other.series == i.series && (strings.Contains(i.series, "#") || apt.Compare(other.tag, i.tag) >= 0))
		}
		if !slices.ContainsFunc(newer[i.repository], supersedes) {
			newer[i.repository] = append(newer[i.repository], i)
			current = append(current, i.Name)
		}
	}
	return current
}
