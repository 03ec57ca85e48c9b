<?xml version="1.0" encoding="UTF-8"?>
<sitemapindex xmlns="http://www.sitemaps.org/schemas/sitemap/0.9">
<sitemap><loc>https://app.example.com/sitemap-articles.xml</loc></sitemap><sitemap><loc>https://app.example.com/sitemap-articles.xml?p=2</loc></sitemap><sitemap><loc>https://app.example.com/sitemap-articles.xml?p=3</loc></sitemap>
</sitemapindex>
