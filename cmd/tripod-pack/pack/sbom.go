package pack

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// The types are those of SPDX 2.3 in JSON: https://spdx.github.io/spdx-spec/v2.3/.
type (
	spdxPackage struct {
		ID        string              `json:"SPDXID"`
		Name      string              `json:"name"`
		Version   string              `json:"versionInfo,omitempty"`
		File      string              `json:"packageFileName,omitempty"`
		Source    string              `json:"sourceInfo,omitempty"`
		Download  string              `json:"downloadLocation"`
		Analyzed  bool                `json:"filesAnalyzed"`
		Purpose   string              `json:"primaryPackagePurpose"`
		Checksums []map[string]string `json:"checksums,omitempty"`
		Refs      []map[string]string `json:"externalRefs"`
	}
	spdxRelation struct {
		From string `json:"spdxElementId"`
		Kind string `json:"relationshipType"`
		To   string `json:"relatedSpdxElement"`
	}
)

const spdxDocumentID = "SPDXRef-DOCUMENT"

// sbom collects SPDX packages and relationships without duplicates.
type sbom struct {
	packages  map[string]spdxPackage
	relations map[spdxRelation]bool
}

var invalidIDChars = regexp.MustCompile(`[^A-Za-z0-9.]+`)

// add records p and its relationship to parent. It returns p's SPDX ID, which is derived from the package URL.
func (s sbom) add(parent, kind string, p spdxPackage, purl string, sum digest.Digest) string {
	p.ID = "SPDXRef-" + invalidIDChars.ReplaceAllString(p.Name, "-") + "-" + digest.FromString(purl).Encoded()[:12]
	p.Download = "NOASSERTION"
	p.Refs = []map[string]string{{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": purl}}
	if sum != "" {
		p.Checksums = []map[string]string{{"algorithm": "SHA256", "checksumValue": sum.Encoded()}}
	}
	s.packages[p.ID], s.relations[spdxRelation{parent, kind, p.ID}] = p, true
	return p.ID
}

func (s sbom) addModules(parent string, modules []goModule) {
	for _, m := range modules {
		s.add(parent, "CONTAINS", spdxPackage{Name: m.path, Version: m.version, Purpose: "LIBRARY"}, "pkg:golang/"+m.path+"@"+url.QueryEscape(m.version), "")
	}
}

var builtUsingEntry = regexp.MustCompile(`([^\s,]+) \(= ([^)]+)\)`)

// addPackage records a Debian package. Packages do not state their vendor, so it assumes the distribution of the
// suite, or else Debian, for all except Tripod's own packages and applications.
func (s sbom) addPackage(ctx context.Context, file string, m bundleMember) error {
	name, version, source := m.control.Get("Package"), m.control.Get("Version"), m.control.Get("Source")
	vendor, qualifiers := "debian", "arch="+m.control.Get("Architecture")
	if id, codename, ok := strings.Cut(m.suite, "-"); ok {
		vendor, qualifiers = id, qualifiers+"&distro="+codename
	}
	if source == "tripod" || m.control.Get(ApplicationField) != "" {
		vendor = "tripod"
	}
	id := s.add(spdxDocumentID, "DESCRIBES", spdxPackage{Name: name, Version: version, File: file, Source: "built package from: " + cmp.Or(source, name), Purpose: "INSTALL"},
		fmt.Sprintf("pkg:deb/%s/%s@%s?%s", vendor, url.QueryEscape(name), url.QueryEscape(version), qualifiers), m.sum)
	if source != "tripod" {
		return nil
	}
	// Debian's build of restic has no list of Go modules, so its source packages are listed instead.
	for _, used := range builtUsingEntry.FindAllStringSubmatch(m.control.Get("Built-Using"), -1) {
		s.add(id, "CONTAINS", spdxPackage{Name: used[1], Version: used[2], Purpose: "SOURCE"},
			fmt.Sprintf("pkg:deb/debian/%s@%s?arch=source", url.QueryEscape(used[1]), url.QueryEscape(used[2])), "")
	}
	modules, err := packageModules(ctx, m.File.File)
	s.addModules(id, modules)
	return err
}

// addProgram records an executable file if it is a Go program, such as the kubectl plugin for a workstation.
func (s sbom) addProgram(file string, m bundleMember) error {
	modules, err := modulesInBinary(m.Reader())
	if err != nil || len(modules) == 0 {
		return err
	}
	s.addModules(s.add(spdxDocumentID, "DESCRIBES", spdxPackage{Name: file, File: file, Purpose: "APPLICATION"}, "pkg:generic/"+url.QueryEscape(file), m.sum), modules)
	return nil
}

// ApplicationField is the control field that marks an application package. It holds the Kubernetes version for which
// the manifests were rendered.
const ApplicationField = "Tripod-Application"

func (s sbom) addImage(file string, i oci.Image) error {
	repository := oci.Repository(i.Name)
	version := strings.TrimPrefix(i.Name, repository)
	qualifiers := url.Values{"repository_url": {repository}}
	if tag, ok := strings.CutPrefix(version, ":"); ok {
		qualifiers.Set("tag", tag)
	}
	id := s.add(spdxDocumentID, "DESCRIBES", spdxPackage{Name: repository, Version: strings.TrimLeft(version, ":@"), File: file, Purpose: "CONTAINER"},
		fmt.Sprintf("pkg:oci/%s@%s?%s", path.Base(repository), url.QueryEscape(i.Root.String()), qualifiers.Encode()), i.Root)
	modules, err := imageModules(i, i.Root)
	s.addModules(id, modules)
	return err
}

// AddSBOM adds a list of the packages and images that were added, and of the Go modules in Tripod's programs and in images.
func (b *Bundle) AddSBOM(ctx context.Context, name string, date time.Time) error {
	s := sbom{map[string]spdxPackage{}, map[spdxRelation]bool{}}
	all := digest.SHA256.Digester()
	for _, file := range b.memberNames() {
		m := b.members[file]
		fmt.Fprintln(all.Hash(), file, m.sum)
		if m.control != "" {
			if err := s.addPackage(ctx, file, m); err != nil {
				return fmt.Errorf("%s: %w", m.sourcePath, err)
			}
		}
		if m.Mode&0o100 != 0 {
			if err := s.addProgram(file, m); err != nil {
				return fmt.Errorf("%s: %w", m.sourcePath, err)
			}
		}
		for _, i := range m.images {
			if err := s.addImage(file, i); err != nil {
				return fmt.Errorf("%s: image %s: %w", m.sourcePath, i.Name, err)
			}
		}
	}
	text, err := json.MarshalIndent(map[string]any{
		"spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": spdxDocumentID, "name": name,
		"documentNamespace": "https://tripod-cluster.invalid/spdx/" + url.PathEscape(name) + "-" + all.Digest().Encoded(),
		"creationInfo":      map[string]any{"created": date.UTC().Format(time.RFC3339), "creators": []string{"Tool: tripod-pack"}},
		"packages":          slices.SortedFunc(maps.Values(s.packages), func(a, b spdxPackage) int { return cmp.Compare(a.ID, b.ID) }),
		"relationships": slices.SortedFunc(maps.Keys(s.relations), func(a, b spdxRelation) int {
			return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
		}),
	}, "", " ")
	if err == nil {
		err = b.addMember(sbomFile, bundleMember{File: File{archive.Bytes(append(text, '\n')), 0o644}})
	}
	if err != nil {
		return fmt.Errorf("create the SBOM: %w", err)
	}
	return nil
}
