<?php
// A site with PHP's default sessions, and uploads in a local directory. php -S runs it.
$dir = '/srv/uploads';
$path = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
header('X-Host: ' . gethostname());
if ($path == '/login' || $path == '/admin/login') {
    session_start();
    session_regenerate_id(true);
    $_SESSION['user'] = $_POST['user'];
} elseif ($path == '/account' || $path == '/admin/upload') {
    session_start();
    if (!isset($_SESSION['user'])) {
        http_response_code(401);
        exit;
    }
    if (isset($_POST['file'])) {
        file_put_contents("$dir/" . basename($_POST['file']), $_SESSION['user']);
    }
    echo $_SESSION['user'];
} elseif (str_starts_with($path, '/uploads/')) {
    if (!@readfile("$dir/" . basename($path))) {
        http_response_code(404);
    }
} elseif ($path == '/whoami') {
    foreach (['FOR', 'PROTO', 'HOST'] as $name) {
        echo $_SERVER["HTTP_X_FORWARDED_$name"], ' ';
    }
} elseif ($path == '/about' || $path == '/contact') {
    echo "<h1>$path</h1>";
} elseif (str_starts_with($path, '/article')) {
    usleep(200000);
} elseif ($path != '/') {
    http_response_code(404);
}
