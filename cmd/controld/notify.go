package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const notifyTimeLayout = "2006-01-02 15:04:05 MST"

func notifyCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "notify",
		Short: "Show, test and silence the site's notifications",
		Long: `Show the channels, the undelivered messages and the silences.

The site sends a message when a warning begins and when it ends. To add a
channel, set notifyMail, notifyWebhook or notifySyslog in controld.yaml on one
peer, which has an example of each, and run ` + "`systemctl reload controld`" + `.

The exit code is 2 if a channel fails.`,
		Example: "  controld notify\n  controld notify test",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, notify.StatusRoute, hostapi.None{})
			if err != nil {
				return err
			}
			if err := cli.Print(c, status, func(w io.Writer) error { return printNotifyStatus(w, status) }); err != nil {
				return err
			}
			if slices.ContainsFunc(status.Channels, func(s notify.ChannelStatus) bool { return s.Error != "" }) {
				return cli.Exit(cli.ExitDegraded, errors.New("a channel fails: `controld notify test` says what to do"))
			}
			return nil
		},
	})
	cli.AddExplicitForm(c, "status", "  controld notify status")
	c.AddCommand(notifyTestCommand(), notifySilenceCommand(), notifyUnsilenceCommand())
	return c
}

func printNotifyStatus(w io.Writer, status notify.Status) error {
	if len(status.Channels) == 0 {
		fmt.Fprintln(w, "No notification channel is configured, so warnings are not sent. See `controld notify --help`.")
	}
	for _, s := range status.Channels {
		fmt.Fprintf(w, "%s: %s waiting", s.Channel, cli.Plural(s.Waiting, "message"))
		if s.Dropped > 0 {
			fmt.Fprintf(w, ", %d dropped", s.Dropped)
		}
		if s.Error != "" {
			fmt.Fprintf(w, "; failing since %s: %s", s.FailingSince.Format(notifyTimeLayout), health.Printable(s.Error))
		}
		fmt.Fprintln(w)
	}
	if len(status.Undelivered) > 0 {
		fmt.Fprintln(w, "\nUndelivered:")
	}
	for _, m := range status.Undelivered {
		fmt.Fprintf(w, "  %s  %v  %s\n", m.Time.Format(notifyTimeLayout), m.Channels, m.Title())
	}
	if len(status.Silences) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	table := cli.NewTable(w, "SILENCED", "HOST", "SUBJECT", "UNTIL")
	for _, s := range status.Silences {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", s.Code, health.Printable(cmp.Or(s.Host, "(all)")), health.Printable(cmp.Or(s.Subject, "(all)")), s.Until.Format(notifyTimeLayout))
	}
	return table.Flush()
}

func notifyTestCommand() *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "test",
		Short: "Send a test message on each channel",
		Long: `Send a test message from this peer on each channel. Any peer may have to send
the site's messages, so run this on each of them.

The exit code is 2 if a channel fails.`,
		Example: "  controld notify test",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			results, err := hostapi.Call(c.Context(), admin, notify.TestRoute, hostapi.None{})
			if err != nil {
				return err
			}
			if err := cli.Print(c, results, cli.Text("%s", describeNotifyTest(results))); err != nil {
				return err
			}
			if slices.ContainsFunc(results, func(r notify.TestResult) bool { return r.Error != "" }) {
				return cli.Exit(cli.ExitDegraded, errors.New("a channel did not take the test message"))
			}
			return nil
		},
	})
}

func describeNotifyTest(results []notify.TestResult) (text string) {
	for _, r := range results {
		switch {
		case r.Error != "":
			text += fmt.Sprintf("%s: failed: %s\n    Next step: %s\n", r.Channel, health.Printable(r.Error), r.NextStep)
		case r.Channel == notify.Syslog:
			text += "syslog: sent; the protocol has no confirmation, so look for the message on the server\n"
		default:
			text += fmt.Sprintf("%s: the server has accepted the message\n", r.Channel)
		}
	}
	return text
}

// withSelector gives a command the argument and the flags that select warnings.
func withSelector(c *cobra.Command, selector *notify.Selector) *cobra.Command {
	var codes []string
	for _, d := range health.Catalog() {
		codes = append(codes, string(d.Code))
	}
	c.Args, c.ValidArgsFunction = cobra.ExactArgs(1), cli.Values(codes...)
	c.Flags().StringVar(&selector.Host, "host", "", "only the warnings of this host")
	c.Flags().StringVar(&selector.Subject, "subject", "", "only the warnings with this subject, such as NAMESPACE/NAME of a PVC")
	return cli.Changing(c)
}

func notifySilenceCommand() *cobra.Command {
	var request notify.SilenceRequest
	c := withSelector(&cobra.Command{
		Use:   "silence CODE",
		Short: "Send no message about a warning for some time",
		Long: `Send no message when a warning with this code begins. The warning stays in the
status and in the daily summary, and is sent if it outlasts the silence.

A silence of node-not-ready covers the whole host, also if it is a peer.`,
		Example: "  controld notify silence node-not-ready --host host4 --for 2h\n  controld notify silence volume-filling-up --subject shop/data --for 72h",
		RunE: func(c *cobra.Command, args []string) error {
			request.Code = health.Code(args[0])
			silence, err := hostapi.Call(c.Context(), admin, notify.SilenceRoute, request)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s is silenced until %s\n", silence.Code, silence.Until.Format(notifyTimeLayout))
			return err
		},
	}, &request.Selector)
	c.Flags().DurationVar(&request.For, "for", time.Hour, "how long the silence lasts, up to 2160h")
	return c
}

func notifyUnsilenceCommand() *cobra.Command {
	var selector notify.Selector
	return withSelector(&cobra.Command{
		Use:     "unsilence CODE",
		Short:   "End a silence",
		Long:    "End the silence that has this code, host and subject.",
		Example: "  controld notify unsilence node-not-ready --host host4",
		RunE: func(c *cobra.Command, args []string) error {
			selector.Code = health.Code(args[0])
			if err := hostapi.Do(c.Context(), admin, notify.UnsilenceRoute, selector); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "the silence of %s has ended\n", selector.Code)
			return err
		},
	}, &selector)
}
