// Package application builds a Debian package from Kubernetes manifests and images. When the package is installed on a
// peer, it passes both to controld.
//
// A chart or a kustomization is rendered here, so the site needs no tool for them. A chart is rendered both for an
// installation and for an upgrade, and keeps its hooks; controld chooses among them.
package application

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// Recipe lists the inputs and options for building an application package.
type Recipe struct {
	Name, Version string
	Depends       []string // in the syntax of a Debian control file
	// Source is a chart, a kustomization, or a file or directory of manifests.
	Source    string
	Namespace string // the default for objects without a namespace; may be empty
	// Privileged exempts Namespace from Pod Security.
	Privileged bool

	// These apply only to Helm charts: values files, KEY=VALUE overrides, and additional API versions of the cluster.
	Values, Set, APIVersions []string
	// ReleaseName is a chart's .Release.Name; "" means Name. HookTimeout limits each of its hooks; 0 means Helm's default.
	ReleaseName string
	HookTimeout time.Duration

	Images []string // paths of image archives
	// SkipImages are references that need no image, such as a placeholder that a webhook replaces.
	SkipImages []string
	// Pull fetches images that are not in Images, for Architectures. WithoutImages omits them instead.
	Pull, WithoutImages bool
	Architectures       []string
	// Inventory is the path of a site's inventory, or "". The images in it need not be packed, and the package is left
	// uncompressed so that an update bundle can omit its layers.
	Inventory string

	Kubernetes string // such as 1.37.2
	Date       time.Time
	// Notice receives warnings, such as about objects that were omitted or changed.
	Notice func(text string)
}

func (r Recipe) printNotice(format string, args ...any) { r.Notice(fmt.Sprintf(format, args...)) }

const (
	namePattern    = `[a-z0-9][a-z0-9+.-]+`
	versionPattern = `(?:[0-9]{1,9}:)?[0-9](?:[A-Za-z0-9.+~-]*[A-Za-z0-9.+~])?`
)

var (
	validName         = regexp.MustCompile(`^` + namePattern + `$`)
	validVersion      = regexp.MustCompile(`^` + versionPattern + `$`)
	dependencyPattern = regexp.MustCompile(`^ *(` + namePattern + `) *(?:\( *(<<|<=|=|>=|>>) *(` + versionPattern + `) *\))? *$`)
	// reservedPackageNames are Tripod's own packages, which apt would replace with an application of the same name.
	reservedPackageNames = []string{"controld", "noded", "kubectl", "tripod-kubectl", "tripod-pack", "tripod-archive-keyring"}
)

// validate validates the recipe. It rejects any value that could inject text into the control file or a maintainer script.
func (r Recipe) validate() error {
	switch {
	case !validName.MatchString(r.Name) || applications.ValidName(r.Name) != nil:
		return fmt.Errorf("--name %q: a name has two or more lowercase letters, digits, dots and hyphens, and begins and ends with a letter or digit", r.Name)
	case slices.Contains(reservedPackageNames, r.Name):
		return fmt.Errorf("--name %s: this name is reserved for a Tripod package: choose another name", r.Name)
	case !validVersion.MatchString(r.Version):
		return fmt.Errorf("--version %q: a version begins with a digit, and has letters, digits and . + ~ -, such as 1.0 or 2.1~rc1-3", r.Version)
	case r.Namespace != "" && len(validation.IsDNS1123Label(r.Namespace)) > 0:
		return fmt.Errorf("--namespace %q: a namespace has up to 63 lowercase letters, digits and hyphens", r.Namespace)
	case r.Privileged && r.Namespace == "":
		return errors.New("--privileged needs --namespace: give the application a namespace of its own")
	case r.ReleaseName != "" && chartutil.ValidateReleaseName(r.ReleaseName) != nil:
		return fmt.Errorf("--release-name %q: a release name has up to 53 lowercase letters, digits, dots and hyphens", r.ReleaseName)
	case r.HookTimeout < 0:
		return fmt.Errorf("--hook-timeout %s: give a positive duration, such as 20m", r.HookTimeout)
	case r.Pull && r.WithoutImages:
		return errors.New("--pull fetches missing images, and --without-images omits them: use only one of the two")
	case !r.Pull && len(r.Architectures) > 0:
		return errors.New("--arch needs --pull; image archives are always included in full")
	}
	for _, a := range r.Architectures {
		if !slices.Contains(architectures, a) {
			return fmt.Errorf("--arch %q: must be %s", a, strings.Join(architectures, " or "))
		}
	}
	return nil
}

// dependsField parses the dependencies and returns the normalized Depends field. It does not add controld, because apt would
// then remove the package, and so the application, when controld is removed from one peer.
func (r Recipe) dependsField() (string, error) {
	var all []string
	for _, given := range r.Depends {
		for clause := range strings.SplitSeq(given, ",") {
			var alternatives []string
			for relation := range strings.SplitSeq(clause, "|") {
				m := dependencyPattern.FindStringSubmatch(relation)
				if m == nil {
					return "", fmt.Errorf("--depends %q: write NAME or 'NAME (>= VERSION)', with one of << <= = >= >>, and | between alternatives", given)
				}
				if m[2] != "" {
					m[1] += " (" + m[2] + " " + m[3] + ")"
				}
				alternatives = append(alternatives, m[1])
			}
			if clause = strings.Join(alternatives, " | "); !slices.Contains(all, clause) {
				all = append(all, clause)
			}
		}
	}
	return strings.Join(all, ", "), nil
}

// Make writes NAME_VERSION_all.deb into dir atomically, and returns its path.
func Make(ctx context.Context, r Recipe, dir string) (string, error) {
	depends, err := r.dependsField()
	if err := errors.Join(r.validate(), err); err != nil {
		return "", err
	}
	source, err := r.readSource(ctx)
	if err != nil {
		return "", fmt.Errorf("%s: %w", r.Source, err)
	}
	objects := source.objects
	r.printUndeclaredPrivileges(objects)
	manifests, err := applications.Format(source.documents)
	if err == nil {
		manifests = applications.WithVersion(manifests, r.Version)
		err = applications.Fits(manifests)
	}
	if err != nil {
		return "", fmt.Errorf("the manifests: %w", err)
	}
	var o archive.Opened
	defer o.Close()
	images, err := r.collectImageArchives(ctx, &o, objects)
	if err != nil {
		return "", err
	}
	mode := os.FileMode(0o644)
	if slices.ContainsFunc(objects, func(o object) bool { return o.GetKind() == "Secret" }) {
		mode = 0o600
		r.printNotice("the package contains Secrets, which anyone who gets it can read: the file has mode 0600")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// Debian file names omit the epoch.
	file := filepath.Join(dir, r.Name+"_"+r.Version[strings.Index(r.Version, ":")+1:]+"_all.deb")
	return file, r.buildDeb(depends, manifests, images).write(&o, file, mode)
}
