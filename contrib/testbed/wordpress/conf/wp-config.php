<?php
const DB_NAME = 'test', DB_USER = 'root', DB_PASSWORD = '';
const DB_HOST = 'localhost:/run/db.sock', DB_CHARSET = 'utf8';
const WP_HOME = 'http://site.test', WP_SITEURL = WP_HOME;
const WP_DEFAULT_THEME = 'twentytwentyone', WP_CONTENT_DIR = '/run/wp/wp-content';
const DISABLE_WP_CRON = true, WP_HTTP_BLOCK_EXTERNAL = true, AUTOMATIC_UPDATER_DISABLED = true;
$table_prefix = 'wp_';
require ABSPATH . 'wp-settings.php';
