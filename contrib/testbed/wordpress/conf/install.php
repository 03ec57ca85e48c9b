<?php
// Installs a blog of 500 posts with comments, the same each time, and prints its paths by kind.
define('WP_INSTALLING', true);
$_SERVER['HTTP_HOST'] = 'site.test';
function wp_mail() {}
require 'wp/wp-load.php';
require 'wp/wp-admin/includes/upgrade.php';
add_filter('pre_http_request', fn() => new WP_Error('offline'));
wp_install('Blog', 'admin', 'admin@site.test', false);
$wp_rewrite->set_permalink_structure('/%postname%/');
create_initial_taxonomies();
flush_rewrite_rules(false);
kses_remove_filters();

function pick($from) { return $from[mt_rand(0, count($from) - 1)]; }
function draw_words($n) {
  return implode(' ', array_map(fn() => pick($GLOBALS['words']), range(1, $n)));
}
mt_srand(1);
$syllables = explode(' ', 'ba do fi gu ke lo ma ne pi ro su ta ve zo');
for ($i = 0; $i < 2000; $i++) $words[] = pick($syllables) . pick($syllables) . pick($syllables);

$paths = ['home' => ['/'], 'api' => ['/wp-json/wp/v2/posts?per_page=40']];
foreach (glob('wp/wp-includes/images/{,*/}*.png', GLOB_BRACE) as $file)
  $paths['files'][] = substr($file, strlen('wp'));
for ($i = 0; $i < 12; $i++) {
  $categories[] = wp_insert_term($name = draw_words(1), 'category')['term_id'];
  $paths['categories'][] = "/category/$name/";
}
for ($i = 0; $i < 500; $i++) {
  $text = '';
  for ($n = mt_rand(3, 20); $n--;)
    $text .= '<!-- wp:paragraph --><p>' . draw_words(50) . "</p><!-- /wp:paragraph -->\n";
  $id = wp_insert_post(['post_title' => draw_words(3), 'post_content' => $text,
    'post_status' => 'publish', 'post_author' => 1, 'post_category' => [pick($categories)],
    'post_date' => gmdate('Y-m-d H:i:s', 1600000000 + 86400 * $i)]);
  for ($n = pick([0, 0, 0, 0, 1, 2, 5, 20]); $n--;)
    wp_insert_comment(['comment_post_ID' => $id, 'comment_author' => draw_words(2),
      'comment_author_email' => "reader$n@site.test", // without it, the avatar's URL is random
      'comment_content' => draw_words(30)]);
  $paths['posts'][] = '/' . get_post($id)->post_name . '/';
  $paths['searches'][] = '/?s=' . draw_words(1);
}
echo json_encode($paths);
