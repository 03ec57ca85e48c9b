<?php
// Drop the block editor's styles and patterns, as tuning plugins do. Cheap pages give more samples.
$hooks = ['init', 'wp_enqueue_scripts', 'wp_footer', 'wp_body_open', 'render_block',
  'pre_render_block', 'wp_loaded', 'plugins_loaded'];
$unwanted = '/register_.*block|global_styles|webfonts|^wp_render_/';
foreach ($hooks as $hook)
  foreach ($GLOBALS['wp_filter'][$hook]->callbacks ?? [] as $priority => $callbacks)
    foreach (preg_grep($unwanted, array_keys($callbacks)) as $name)
      remove_filter($hook, $name, $priority);

// Join the worker's cgroup at its first request. See host.go.
if (is_file($join = '/run/join.' . getmypid())) {
  foreach (file($join, FILE_IGNORE_NEW_LINES) as $path)
    file_put_contents($path, '0') or throw new Exception("cannot write $path");
  unlink($join);
}

// Log each page's CPU time in microseconds. See cost.go.
function read_cpu_micros() {
  $u = getrusage();
  return 1000000 * ($u['ru_utime.tv_sec'] + $u['ru_stime.tv_sec'])
    + $u['ru_utime.tv_usec'] + $u['ru_stime.tv_usec'];
}
register_shutdown_function(function ($start) {
  $used = read_cpu_micros() - $start;
  if (!connection_aborted())
    file_put_contents('/run/costs', "{$_SERVER['REQUEST_URI']} $used\n", FILE_APPEND);
}, read_cpu_micros());
