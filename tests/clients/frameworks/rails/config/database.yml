development:
  url: <%= ENV["URL"] %>
test:
  url: <%= ENV["URL"].sub("?", "_test?") %>
