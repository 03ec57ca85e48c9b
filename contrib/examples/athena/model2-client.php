<?php
// /client.php on app01 and app02. Prints the client's address as PHP sees it.
header('Content-Type: text/plain');
echo $_SERVER['REMOTE_ADDR'], "\n";
