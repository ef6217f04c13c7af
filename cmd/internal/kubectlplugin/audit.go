package kubectlplugin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// auditVerbs has the verbs of resources, that of a login, and the further methods of other paths.
var auditVerbs = []string{"get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", "login", "post", "put", "head", "options"}

func auditCommand(source apiSource) *cobra.Command {
	var q auditapi.Query
	var since, until string
	c := cli.Reporting(&cobra.Command{
		Use:   "audit [RESOURCE[/NAME]]",
		Short: "Search the audit logs of all peers",
		Long: "Show the newest requests that match, from the audit logs of all peers. This needs\n" +
			"the ClusterRole " + auditapi.AuditorRole + ". Without --namespace, it searches all namespaces.\n\n" +
			"A time is an age such as 90m or 7d, a date such as 2027-01-08 or 2027-01-08T14:30\n" +
			"in UTC, or a time in RFC 3339.\n\n" +
			"The exit code is 2 if the log of a peer could not be searched.",
		Example: `  kubectl tripod audit deployment/web -n shop --verb delete
  kubectl tripod audit --user ldap:ann --since 7d
  kubectl tripod audit --verb login --since 2027-01-08 --until 2027-01-09`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(2),
		RunE: func(c *cobra.Command, args []string) (err error) {
			now := time.Now()
			if q.Since, err = parseTime(since, now, false); err != nil {
				return fmt.Errorf("--since: %w", err)
			}
			if q.Until, err = parseTime(until, now, true); err != nil {
				return fmt.Errorf("--until: %w", err)
			}
			if q.Limit == 0 {
				return fmt.Errorf("the limit must be from 1 to %d", auditapi.MaxLimit)
			}
			if q.Verb != "" && !slices.Contains(auditVerbs, q.Verb) { // Its empty result would mislead.
				return fmt.Errorf("--verb: the log has no verb %q: use one of %s", q.Verb, strings.Join(auditVerbs, ", "))
			}
			if err := q.Validate(); err != nil {
				return err
			}
			if err := selectObject(&q, source, args, c.ErrOrStderr()); err != nil {
				return err
			}
			return searchAuditLogs(c, source, q)
		},
	})
	c.Flags().StringVar(&q.User, "user", "", "only requests by or as this user")
	c.Flags().StringVar(&q.Verb, "verb", "", "only requests with this verb, such as create, patch, delete or login")
	c.Flags().StringVarP(&q.Namespace, "namespace", "n", "", "only requests in this namespace")
	c.Flags().StringVar(&since, "since", "", "only requests at or after this time")
	c.Flags().StringVar(&until, "until", "", "only requests up to this time; a date includes its whole day")
	c.Flags().IntVar(&q.Limit, "limit", auditapi.DefaultLimit, "how many of the newest matches to show")
	return c
}

// parseTime returns microseconds since the epoch, or 0 for an empty text. With isEnd, a date means the end of its day.
func parseTime(text string, now time.Time, isEnd bool) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if count, isDays := strings.CutSuffix(text, "d"); isDays {
		if days, err := strconv.ParseUint(count, 10, 16); err == nil {
			return now.UTC().AddDate(0, 0, -int(days)).UnixMicro(), nil
		}
	}
	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age).UnixMicro(), nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", time.RFC3339} {
		t, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		if isEnd && layout == time.DateOnly {
			t = t.AddDate(0, 0, 1).Add(-time.Microsecond)
		}
		return t.UnixMicro(), nil
	}
	return 0, fmt.Errorf("%q is not a time: use an age such as 90m or 7d, or a date such as 2027-01-08T14:30", text)
}

// selectObject accepts kubectl's names for a resource. It refuses an unknown one, whose empty result would mislead.
func selectObject(q *auditapi.Query, source apiSource, args []string, notes io.Writer) error {
	if len(args) == 0 {
		return nil
	}
	kind, name, _ := strings.Cut(strings.Join(args, "/"), "/")
	if kind == "" || strings.Contains(name, "/") {
		return fmt.Errorf("%q is not RESOURCE or RESOURCE/NAME: give a namespace with -n", strings.Join(args, " "))
	}
	config, err := source.restConfig()
	if err != nil {
		return err
	}
	client, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return err
	}
	cached := memory.NewMemCacheClient(client)
	mapper := restmapper.NewShortcutExpander(restmapper.NewDeferredDiscoveryRESTMapper(cached), cached, nil)
	given := schema.ParseGroupResource(strings.ToLower(kind))
	resource, err := mapper.ResourceFor(given.WithVersion(""))
	switch {
	case meta.IsNoMatchError(err) && given.Group != "": // Its CRD may have been deleted.
		fmt.Fprintf(notes, "The cluster has no resource %s now. Searching for exactly that name.\n", given)
		resource = given.WithVersion("")
	case meta.IsNoMatchError(err):
		return fmt.Errorf("the cluster has no resource %q: see `kubectl api-resources`, or name a deleted one as PLURAL.GROUP", kind)
	case err != nil:
		return fmt.Errorf("look up the resource %q: %w", kind, err)
	case isClusterScoped(mapper, resource): // kubectl ignores the namespace too.
		q.Namespace = ""
	}
	q.Group, q.Resource, q.Name = resource.Group, resource.Resource, name
	return nil
}

func isClusterScoped(mapper meta.RESTMapper, resource schema.GroupVersionResource) bool {
	kind, err := mapper.KindFor(resource)
	if err != nil {
		return false
	}
	mapping, err := mapper.RESTMapping(kind.GroupKind(), kind.Version)
	return err == nil && mapping.Scope.Name() == meta.RESTScopeNameRoot
}

func searchAuditLogs(c *cobra.Command, source apiSource, q auditapi.Query) error {
	result, err := hostapi.Call(c.Context(), source, auditapi.SearchRoute, q)
	switch {
	case hasStatus(err, http.StatusForbidden):
		return fmt.Errorf("%s; ask an administrator for the ClusterRole %s", statusMessage(err), auditapi.AuditorRole)
	case errors.Is(err, hostapi.ErrUnsupported):
		return errors.New("the server cannot search the audit logs: upgrade Tripod on all peers")
	case err != nil:
		return explainError(err)
	}
	if err := cli.Print(c, result, func(w io.Writer) error { return printRequests(w, result.Requests) }); err != nil {
		return err
	}
	return reportCoverage(c.ErrOrStderr(), result)
}

func printRequests(w io.Writer, requests []auditapi.Request) error {
	if len(requests) == 0 {
		return nil
	}
	table := cli.NewTable(w, "TIME", "PEER", "USER", "SOURCE", "VERB", "NAMESPACE", "OBJECT", "RESULT")
	for _, r := range requests {
		user := cmp.Or(r.User, "-")
		if r.As != "" {
			user += " as " + r.As
		}
		cells := []string{r.Time.UTC().Format(time.RFC3339), r.Peer, user, r.Source, r.Verb, r.Object.Namespace, describeObject(r), describeResult(r)}
		for i, cell := range cells {
			cells[i] = cmp.Or(health.Printable(cell), "-")
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}

func describeObject(r auditapi.Request) string {
	o := r.Object
	if o.Resource == "" {
		return r.Path
	}
	parts := []string{schema.GroupResource{Group: o.Group, Resource: o.Resource}.String(), o.Name, o.Subresource}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "/")
}

func describeResult(r auditapi.Request) string {
	text := strconv.Itoa(r.Code)
	if r.Code == 0 {
		text = "unknown"
	}
	if r.DryRun {
		text += " (dry run)"
	}
	for _, key := range slices.Sorted(maps.Keys(r.Annotations)) {
		if name := strings.TrimPrefix(key, "tripod.dev/"); name != "dry-run" {
			text += fmt.Sprintf(" (%s: %s)", name, r.Annotations[key])
		}
	}
	return text
}

// reportCoverage says what the result leaves out, and returns an error if that includes the log of a peer.
func reportCoverage(w io.Writer, result auditapi.Result) error {
	if len(result.Requests) == 0 {
		fmt.Fprintln(w, "No recorded request matches. The default policy omits most reads, such as those of ConfigMaps and pod logs.")
	}
	if result.More {
		fmt.Fprintf(w, "These are the newest %d matches. For older ones, raise --limit or set --until.\n", len(result.Requests))
	}
	var missing []string
	for _, log := range result.Logs {
		switch {
		case log.Error != "":
			missing = append(missing, log.Peer)
			fmt.Fprintf(w, "The log of %s was not searched: %s\n", log.Peer, health.Printable(log.Error))
		case log.Begins.IsZero():
			fmt.Fprintf(w, "The log of %s is empty.\n", log.Peer)
		default:
			fmt.Fprintf(w, "The log of %s begins at %s.\n", log.Peer, log.Begins.UTC().Format(time.RFC3339))
		}
		if log.DamagedLines > 0 {
			fmt.Fprintf(w, "The log of %s has %s that cannot be read.\n", log.Peer, cli.Plural(log.DamagedLines, "line"))
		}
	}
	if len(missing) > 0 {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the result lacks the requests that went to %s", strings.Join(missing, ", ")))
	}
	return nil
}
