package application

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/features/supply/archive"
)

const maintainer = "Tripod maintainers <maintainers@tripod-cluster.invalid>"

// applicationsDir is the parent of the directories into which application packages install their files.
const applicationsDir = "usr/share/tripod/applications/"

// deb is a Debian package: deb(5).
type deb struct {
	name          string
	control, data map[string]pack.File
	date          time.Time
	// minSavings is the fraction of the data archive that compression must save, or else it is stored uncompressed.
	minSavings float64
}

// minCompressionSavings weighs a smaller package against smaller updates: an update bundle can omit layers only from an
// uncompressed package.
func (r Recipe) minCompressionSavings(images archive.Tree) float64 {
	switch {
	case len(images) == 0:
		return 0
	case r.Inventory != "":
		return 1
	}
	return 0.1
}

func textFile(mode fs.FileMode, format string, args ...any) pack.File {
	return pack.File{File: archive.Bytes(fmt.Appendf(nil, format, args...)), Mode: mode}
}

// buildDeb lays out the package's files. It interpolates only user input that validate and depends have validated.
func (r Recipe) buildDeb(depends string, manifests []byte, images archive.Tree) deb {
	appDir, doc := applicationsDir+r.Name, "usr/share/doc/"+r.Name
	changelog := doc + "/changelog.gz"
	if strings.Contains(r.Version, "-") {
		changelog = doc + "/changelog.Debian.gz"
	}
	var changes bytes.Buffer
	z, _ := gzip.NewWriterLevel(&changes, gzip.BestCompression) // fails only for an invalid level
	fmt.Fprintf(z, "%s (%s) unstable; urgency=medium\n\n  * Made by tripod-pack.\n\n -- %s  %s\n", r.Name, r.Version, maintainer, r.Date.UTC().Format(time.RFC1123Z))
	_ = z.Close() // writing to memory cannot fail
	data := map[string]pack.File{
		appDir + "/manifests.yaml": {File: archive.Bytes(manifests), Mode: 0o600},
		changelog:                  {File: archive.Bytes(changes.Bytes()), Mode: 0o644},
		doc + "/copyright":         textFile(0o644, "Copyright and licences of the manifests and images of %s are those of their\nauthors. tripod-pack has put them together, and adds none of its own.\n", r.Name),
	}
	for name, f := range images {
		data[appDir+"/images/"+name] = pack.File{File: f, Mode: 0o644}
	}
	var kibibytes int64
	for _, f := range data {
		kibibytes += (f.Size + 1023) / 1024
	}
	if depends != "" {
		depends = "Depends: " + depends + "\n"
	}
	var skipped string
	if len(r.SkipImages) > 0 {
		skipped = skippedImagesField + ": " + strings.Join(r.SkipImages, " ") + "\n"
	}
	return deb{name: r.Name, date: r.Date, minSavings: r.minCompressionSavings(images), data: data, control: map[string]pack.File{
		"control": textFile(0o644, `Package: %s
Version: %s
Architecture: all
Maintainer: %s
Installed-Size: %d
%sRecommends: controld
Section: admin
Priority: optional
%s: kubernetes %s
Description: application for a Tripod cluster
 Manifests and container images. Installed on a peer of the cluster, this
 package has the cluster serve the images and apply the manifests; removed, it
 has the objects pruned.
`, r.Name, r.Version, maintainer, kibibytes, depends+skipped, pack.ApplicationField, r.Kubernetes),
		"postinst": textFile(0o755, postinst, r.Name, appDir),
		"prerm":    textFile(0o755, prerm, r.Name),
	}}
}

// postinst is a format string whose arguments are the package's name and directory.
const postinst = `#!/bin/sh
set -e
# After a failed removal the package stays installed, so the application must run again.
if [ "$1" = configure ] || [ "$1" = abort-remove ]; then
	# The manifests may contain Secrets, and apt leaves its copy of the package readable by everybody.
	archives=/var/cache/apt/archives/
	if command -v apt-config >/dev/null; then
		eval "$(apt-config shell archives Dir::Cache::archives/d)"
	fi
	for copy in "$archives"%[1]s_*_all.deb; do
		[ ! -f "$copy" ] || chmod 600 "$copy" || true
	done
	if ! command -v controld >/dev/null; then
		echo "%[1]s is an application for a Tripod cluster: install it on a peer, a host that runs controld" >&2
		exit 1
	fi
	controld applications install %[1]s /%[2]s
fi
`

// prerm is a format string whose argument is the package's name.
const prerm = `#!/bin/sh
set -e
# The application keeps running through an upgrade of its package.
if [ "$1" = remove ]; then
	if command -v controld >/dev/null; then
		controld applications remove %[1]s
	else
		echo "controld is not installed here, so %[1]s keeps running in the cluster; to end it, run 'controld applications remove %[1]s' on a peer" >&2
	fi
fi
`

// maxArMemberSize is the largest size that fits the ten digits of an ar header.
const maxArMemberSize = 9_999_999_999

func (d deb) write(o *archive.Opened, file string, mode fs.FileMode) error {
	dataName, data, err := d.buildDataMember(o)
	if err != nil {
		return err
	}
	var sums string // for dpkg --verify
	for _, name := range slices.Sorted(maps.Keys(d.data)) {
		h := md5.New()
		if _, err := io.Copy(h, d.data[name].Reader()); err != nil {
			return err
		}
		sums += fmt.Sprintf("%x  %s\n", h.Sum(nil), name)
	}
	d.control["md5sums"] = textFile(0o644, "%s", sums)
	control, err := d.buildTarball(o, d.control)
	if err != nil {
		return err
	}
	if data.Size > maxArMemberSize {
		return errors.New("the images exceed the 10 GB limit of a Debian package: add them to the bundle separately, and use --without-images")
	}
	return pack.Write(file, mode, func(w io.Writer) error {
		_, err := io.Copy(w, io.MultiReader(strings.NewReader("!<arch>\n"),
			d.arMember("debian-binary", archive.Bytes([]byte("2.0\n"))), d.arMember("control.tar.gz", control), d.arMember(dataName, data)))
		return err
	})
}

// buildDataMember returns the name and content of the package's data archive. If the archive is uncompressed, it adds a
// lintian override to d.data.
func (d deb) buildDataMember(o *archive.Opened) (string, archive.File, error) {
	var plainSize int64
	for _, f := range d.data {
		plainSize += f.Size
	}
	const headerAllowance = 16 << 20
	mustCompress := d.minSavings == 0 || plainSize+headerAllowance > maxArMemberSize
	if mustCompress || d.minSavings < 1 {
		compressed, err := d.buildTarball(o, d.data)
		if err != nil || mustCompress || float64(plainSize-compressed.Size) >= d.minSavings*float64(plainSize) {
			return "data.tar.gz", compressed, err
		}
	}
	d.data["usr/share/lintian/overrides/"+d.name] = textFile(0o644, "# An update bundle can omit image layers only from an uncompressed package.\n%s: uses-no-compression-for-data-tarball\n", d.name)
	r := pack.Stream(func(w io.Writer) error { return pack.Tar(w, ".", d.data, d.date) })
	defer r.Close()
	plain, err := o.Spool(r)
	return "data.tar", plain, err
}

// buildTarball builds a compressed tar file. It is spooled to disk, because the ar header needs its size first.
func (d deb) buildTarball(o *archive.Opened, files map[string]pack.File) (archive.File, error) {
	r := pack.Stream(func(w io.Writer) error {
		z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // most layers are compressed already
		return errors.Join(pack.Tar(z, ".", files, d.date), z.Close())
	})
	defer r.Close()
	return o.Spool(r)
}

// arMember returns f as an ar member, padded so that the next member starts at an even offset.
func (d deb) arMember(name string, f archive.File) io.Reader {
	header := fmt.Sprintf("%-16s%-12d%-6d%-6d%-8s%-10d`\n", name, d.date.Unix(), 0, 0, "100644", f.Size)
	return io.MultiReader(strings.NewReader(header), f.Reader(), strings.NewReader("\n"[:f.Size%2]))
}
