<?php
// Pushes this server's load to backhand from a PHP page:
//
//   require 'push.php';
//   backhand_push(['waiting' => 3]);
//
// Set these variables in Apache's configuration (see model1-apache.conf):
//
//   BACKHAND_ENGINES  URLs of the Athena API, separated by spaces and tried in order
//   BACKHAND_NAME     this server's name in backhand's configuration
//   BACKHAND_CURL     optional file with more curl options, such as
//                     header = "Authorization: Bearer TOKEN"

/** @param array<string, int|float> $stats keys may contain letters, digits, ".", "-" and "_" */
function backhand_push(array $stats): void
{
    $form = http_build_query(['h' => getenv('BACKHAND_NAME'), 'load1' => sys_getloadavg()[0]] + $stats, '', '&');
    $curl = 'curl -K ' . escapeshellarg(getenv('BACKHAND_CURL') ?: '/dev/null')
        . ' -sSf -m 5 --connect-timeout 1 -o /dev/null -d ' . escapeshellarg($form) . ' ';
    $tries = array_map(
        fn ($engine) => $curl . escapeshellarg("$engine/update/phys"),
        explode(' ', getenv('BACKHAND_ENGINES'))
    );
    // Run in the background, so that the page neither waits nor fails. Errors go to Apache's
    // error log.
    exec('(' . implode(' || ', $tries) . ') >/dev/null &');
}
