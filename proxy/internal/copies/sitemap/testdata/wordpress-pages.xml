<?xml version="1.0" encoding="UTF-8"?>
<?xml-stylesheet type="text/xsl" href="https://example.com/wp-sitemap.xsl" ?>
<urlset xmlns="http://www.sitemaps.org/schemas/sitemap/0.9"><url><loc>https://example.com/hello-world/</loc></url><url><loc>https://example.com/post-1/</loc></url><url><loc>https://example.com/post-2/</loc></url><url><loc>https://example.com/post-3/</loc></url><url><loc>https://example.com/post-4/</loc></url></urlset>
