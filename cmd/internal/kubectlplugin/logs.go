package kubectlplugin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// busyRetries is how often a page is requested again from a busy peer, about a second apart.
const busyRetries = 30

var kindAbbreviations = map[string]string{"po": "pod", "deploy": "deployment", "sts": "statefulset", "ds": "daemonset", "cj": "cronjob", "rs": "replicaset"}

func logsCommand(source apiSource) *cobra.Command {
	q := podlogsapi.Query{LimitBytes: podlogsapi.MaxLimitBytes}
	var since, until string
	var limitBytes int64
	c := cli.Reporting(&cobra.Command{
		Use:   "logs [POD | KIND/NAME]",
		Short: "Search the logs of living and ended containers on all nodes",
		Long: "Show the logs of a pod, a workload or the whole namespace in time order, and how\n" +
			"each container ended. The pods need not exist any more. KIND is deployment,\n" +
			"statefulset, daemonset, job, cronjob, replicaset or pod. This needs the right to\n" +
			"get pods/log in the namespace.\n\n" +
			"A time is an age such as 90m or 7d, a date such as 2027-01-08 or 2027-01-08T14:30\n" +
			"in UTC, or a time in RFC 3339.\n\n" +
			"The exit code is 2 if the logs of a node could not be searched.",
		Example: `  kubectl tripod logs deployment/web -n shop --since 2d --grep timeout
  kubectl tripod logs cronjob/report --tail 20`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(2),
		RunE: func(c *cobra.Command, args []string) (err error) {
			now := time.Now()
			if q.Since, err = parseNanoseconds(since, now, false); err != nil {
				return fmt.Errorf("--since: %w", err)
			}
			if q.Until, err = parseNanoseconds(until, now, true); err != nil {
				return fmt.Errorf("--until: %w", err)
			}
			if c.Flags().Changed("tail") && q.Tail == 0 {
				return errors.New("--tail 0 would show no lines: give 1 or more, or omit it to show all")
			}
			if q.Tail == -1 { // This means all lines to kubectl logs.
				q.Tail = 0
			}
			if limitBytes < 0 {
				return fmt.Errorf("--limit-bytes must not be negative, but is %d", limitBytes)
			}
			if q.Namespace, err = source.DefaultNamespace(); err != nil {
				return err
			}
			q.Kind, q.Name = parseLogsTarget(args)
			if err := q.Validate(); err != nil {
				return err
			}
			printer := &logPrinter{out: bufio.NewWriter(c.OutOrStdout()), asJSON: cli.JSON(c), isSearch: q.Grep != "", limitBytes: limitBytes}
			return searchLogs(c.Context(), source, q, printer, c.ErrOrStderr())
		},
	})
	c.Flags().StringVarP(&q.Container, "container", "c", "", "only containers with this name")
	c.Flags().StringVar(&since, "since", "", "only lines at or after this time")
	c.Flags().StringVar(&until, "until", "", "only lines up to this time; a date includes its whole day")
	c.Flags().StringVar(&q.Grep, "grep", "", "only lines that contain exactly this text, which is not a regular expression")
	c.Flags().IntVar(&q.Tail, "tail", 0, "only this many last lines of each run of a container")
	c.Flags().Int64Var(&limitBytes, "limit-bytes", 0, "stop after this many bytes of log text")
	c.Flags().StringSliceVar(&q.Nodes, "node", nil, "ask only these nodes")
	return c
}

// parseNanoseconds is parseTime for a podlogsapi.Query. It moves a time that is out of range to the nearest one.
func parseNanoseconds(text string, now time.Time, isEnd bool) (int64, error) {
	microseconds, err := parseTime(text, now, isEnd)
	if err != nil || text == "" {
		return 0, err
	}
	return min(max(microseconds, 1), math.MaxInt64/1000) * 1000, nil
}

// parseLogsTarget accepts kubectl's plurals and abbreviations. Query.Validate refuses what it does not recognize.
func parseLogsTarget(args []string) (kind, name string) {
	if len(args) == 0 {
		return "", ""
	}
	kind, name, hasKind := strings.Cut(strings.Join(args, "/"), "/")
	if !hasKind {
		return "pod", kind
	}
	kind = strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(kind), ".apps"), ".batch")
	if full, found := kindAbbreviations[kind]; found {
		return full, name
	}
	if singular := strings.TrimSuffix(kind, "s"); slices.Contains(podlogsapi.Kinds, singular) {
		return singular, name
	}
	if kind == "" {
		return "/", name
	}
	return kind, name
}

// searchLogs prints all pages, and then says what they lack.
func searchLogs(ctx context.Context, peer hostapi.Target, q podlogsapi.Query, printer *logPrinter, notes io.Writer) error {
	missing, containers := map[string]string{}, 0
	for {
		summary, err := searchPage(ctx, peer, q, printer.print)
		if err != nil {
			return errors.Join(explainLogsError(err), printer.out.Flush())
		}
		if err := printer.out.Flush(); err != nil {
			return err
		}
		containers = max(containers, summary.Containers)
		for _, node := range summary.Missing {
			missing[node.Node] = node.Reason
		}
		if !summary.More || printer.isCut {
			break
		}
		if summary.Next <= q.From {
			return errors.New("the server repeats a page of the logs: try again with --since")
		}
		q.From = summary.Next
		if q.Until == 0 { // New lines would move the tails, and could keep the command from ending.
			q.Until = max(summary.Began.UnixNano(), q.Since)
		}
		if n := len(summary.Nodes); n > 0 && n <= podlogsapi.MaxNodes {
			q.Nodes = summary.Nodes
		}
	}
	var nodes []podlogsapi.MissingNode
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		nodes = append(nodes, podlogsapi.MissingNode{Node: name, Reason: missing[name]})
	}
	if err := printer.finish(nodes); err != nil {
		return err
	}
	switch {
	case printer.isCut:
		fmt.Fprintln(notes, "There are more lines. To see them, raise --limit-bytes.")
	case containers == 0:
		fmt.Fprintf(notes, "No node that answered has logs of such a container in the namespace %s. Check the name and --since.\n"+
			"Logs from before the namespace was recreated or restored are only for root, in /var/log/pods-ended on the nodes.\n", q.Namespace)
	case printer.count == 0:
		fmt.Fprintf(notes, "No line matches in the logs of %s.\n", cli.Plural(containers, "container"))
	}
	for _, node := range nodes {
		fmt.Fprintf(notes, "Logs of node %s are missing: %s.\n", health.Printable(node.Node), health.Printable(node.Reason))
	}
	if len(nodes) > 0 {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the result lacks logs of %s", cli.Plural(len(nodes), "node")))
	}
	return nil
}

func searchPage(ctx context.Context, peer hostapi.Target, q podlogsapi.Query, each func(podlogsapi.Record) error) (podlogsapi.Summary, error) {
	for retry := 0; ; retry++ {
		summary, err := podlogsapi.Search(ctx, peer, q, each)
		if !hasStatus(err, http.StatusTooManyRequests) || retry == busyRetries || !delay.Sleep(ctx, wait.Jitter(time.Second/2, 2)) {
			return summary, err
		}
	}
}

func explainLogsError(err error) error {
	const upgrade = "upgrade Tripod on all peers, or use `kubectl logs`"
	switch {
	case errors.Is(err, hostapi.ErrUnsupported):
		return errors.New("the server cannot search logs: " + upgrade)
	case hasStatus(err, http.StatusForbidden) && strings.Contains(err.Error(), podlogsapi.SearchRoute.Path):
		return fmt.Errorf("%s; if the server is older than this command, %s", statusMessage(err), upgrade)
	case hasStatus(err, http.StatusForbidden):
		return fmt.Errorf("%s; check --namespace, or ask its administrator for a role such as view", statusMessage(err))
	}
	return explainError(err)
}
