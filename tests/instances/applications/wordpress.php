<?php
// Installs WordPress unless it is installed, adds a post, and prints the number of posts.
define('ABSPATH', getenv('APPLICATIONS') . '/wordpress/');
define('DB_HOST', getenv('DB_HOST') . ':' . getenv('DB_PORT'));
define('DB_NAME', getenv('DB_DATABASE'));
define('DB_USER', getenv('DB_USERNAME'));
define('DB_PASSWORD', getenv('DB_PASSWORD'));
define('DB_CHARSET', 'utf8mb4');
define('DB_COLLATE', '');
define('WP_INSTALLING', true);
define('WP_SITEURL', 'http://localhost');
define('WP_HTTP_BLOCK_EXTERNAL', true);
$table_prefix = 'wp_';

// Replaces the mail to the new site's owner.
function wp_new_blog_notification()
{
}

require ABSPATH . 'wp-settings.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
add_filter('pre_http_request', fn () => new WP_Error('offline'));
if (!is_blog_installed()) {
    wp_install('Shop', 'owner', 'owner@example.org', false);
}
wp_insert_post(['post_title' => 'News 🛒', 'post_content' => 'Text', 'post_status' => 'publish']);
echo wp_count_posts()->publish, ' posts', $wpdb->last_error;
