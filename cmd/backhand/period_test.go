package main

import (
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"backhand/status"
)

func TestParseReportQuery(t *testing.T) {
	day := func(month time.Month, d int) time.Time { return time.Date(2026, month, d, 0, 0, 0, 0, time.Local) }
	now := day(3, 4)
	for _, tt := range []struct {
		args    string
		want    status.TimelineQuery
		problem string
	}{
		{args: "", want: status.TimelineQuery{Since: now.Add(-24 * time.Hour)}},
		{
			args: "--since 2026-02-01 --until 2026-03-01 shop.example",
			want: status.TimelineQuery{Since: day(2, 1), Until: day(3, 1), Site: "shop.example"},
		},
		{args: "--until 2026-02-02", want: status.TimelineQuery{Since: day(2, 1), Until: day(2, 2)}},
		{args: "--since 2026-03-01 --until 2026-04-01", want: status.TimelineQuery{Since: day(3, 1)}},
		{args: "--since 2026-03-01 --until 2026-02-01", problem: "at least a minute before"},
		{args: "--until soon", problem: "--until"},
		{args: "a.example b.example", problem: "at most one site"},
	} {
		var got status.TimelineQuery
		app := cli.App{
			Flags:          []cli.Flag{&cli.StringFlag{Name: "since", Value: "24h"}, untilFlag()},
			ExitErrHandler: func(*cli.Context, error) {},
			Action: func(c *cli.Context) (err error) {
				got, err = parseReportQuery(c, now)
				return err
			},
		}
		err := app.Run(append([]string{"top"}, strings.Fields(tt.args)...))
		switch {
		case tt.problem != "":
			if err == nil || !strings.Contains(err.Error(), tt.problem) {
				t.Errorf("%q: got %v, want an error with %q", tt.args, err, tt.problem)
			}
		case err != nil || !got.Since.Equal(tt.want.Since) || !got.Until.Equal(tt.want.Until) || got.Site != tt.want.Site:
			t.Errorf("%q: got %+v, %v; want %+v", tt.args, got, err, tt.want)
		}
	}
}
