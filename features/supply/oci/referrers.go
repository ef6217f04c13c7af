package oci

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// Referrer returns the subject of a manifest, and the descriptor under which the referrers API lists the manifest, without
// its digest. The subject is "" if the manifest has no valid one.
func Referrer(manifest []byte) (subject digest.Digest, entry v1.Descriptor) {
	m, err := Parse(manifest)
	var fields v1.Manifest
	if err != nil || json.Unmarshal(manifest, &fields) != nil || fields.Subject == nil || Valid(fields.Subject.Digest) != nil {
		return "", v1.Descriptor{}
	}
	return fields.Subject.Digest, v1.Descriptor{MediaType: m.MediaType, Size: int64(len(manifest)),
		ArtifactType: cmp.Or(fields.ArtifactType, fields.Config.MediaType), Annotations: fields.Annotations}
}

var attachmentTagPattern = regexp.MustCompile(`^sha256-([0-9a-f]{64})(\.[\w.-]{1,56})?$`)

// TagSubject returns the digest that a tag attaches its manifest to, or "". Such tags are those of cosign for signatures,
// attestations and SBOMs (sha256-HEX.sig), and those of the referrers tag schema in the distribution specification (sha256-HEX).
func TagSubject(tag string) digest.Digest {
	m := attachmentTagPattern.FindStringSubmatch(tag)
	if m == nil {
		return ""
	}
	return digest.NewDigestFromEncoded(digest.SHA256, m[1])
}

// Attachments returns the signatures and other referrers that an image layout holds for the given images. Read skips them,
// because they have no full name. Each is named in the repository of its subject.
func Attachments(t archive.Tree, images []Image) (found []Image, err error) {
	if _, ok := t[v1.ImageIndexFile]; !ok {
		return nil, nil
	}
	var index v1.Index
	if err := readJSON(t, v1.ImageIndexFile, &index); err != nil {
		return nil, err
	}
	l := newLayout(t)
	bySubject, seen := map[digest.Digest][]v1.Descriptor{}, map[string]bool{}
	for _, m := range index.Manifests {
		subject := TagSubject(m.Annotations[v1.AnnotationRefName])
		if subject == "" && Valid(m.Digest) == nil {
			// Other errors are ignored, because an unnamed entry may be absent from the archive.
			manifest, err := l.Manifest(m.Digest)
			if errors.Is(err, errTooMuchMetadata) {
				return nil, err
			}
			subject, _ = Referrer(manifest)
		}
		bySubject[subject] = append(bySubject[subject], m)
	}
	for _, i := range images {
		seen[i.Name], seen[Repository(i.Name)+"@"+i.Root.String()] = true, true
	}
	matches := 0
	for queue := slices.Clone(images); len(queue) > 0; queue = queue[1:] {
		repository := Repository(queue[0].Name)
		for part := range queue[0].Parts {
			if matches += len(bySubject[part]); matches > maxAttachments {
				return nil, errTooManyAttachments
			}
			for _, m := range bySubject[part] {
				name := repository + "@" + m.Digest.String()
				if tag := m.Annotations[v1.AnnotationRefName]; TagSubject(tag) != "" {
					name = repository + ":" + tag
				}
				if seen[name] {
					continue
				}
				seen[name] = true
				attachment, err := l.image(name, m.Digest)
				if err != nil {
					return nil, fmt.Errorf("attachment of %s: %w", queue[0].Name, err)
				}
				found, queue = append(found, attachment), append(queue, attachment)
			}
		}
	}
	return found, nil
}
