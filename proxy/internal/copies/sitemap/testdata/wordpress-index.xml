<?xml version="1.0" encoding="UTF-8"?>
<?xml-stylesheet type="text/xsl" href="https://example.com/wp-sitemap-index.xsl" ?>
<sitemapindex xmlns="http://www.sitemaps.org/schemas/sitemap/0.9"><sitemap><loc>https://example.com/wp-sitemap-posts-post-1.xml</loc></sitemap><sitemap><loc>https://example.com/wp-sitemap-posts-page-1.xml</loc></sitemap><sitemap><loc>https://example.com/wp-sitemap-taxonomies-category-1.xml</loc></sitemap><sitemap><loc>https://example.com/wp-sitemap-users-1.xml</loc></sitemap></sitemapindex>
