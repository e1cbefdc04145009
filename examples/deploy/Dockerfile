FROM node:22-slim
ENV NODE_ENV=production HOST=0.0.0.0
WORKDIR /app

# The archive comes from `npm pack`: see README.md. Your own program would copy its package files and run `npm ci` here.
# Do not pass --omit=optional, because rollcall/http needs the optional dependencies.
COPY rollcall-*.tgz ./
RUN npm install --no-audit --no-fund ./rollcall-*.tgz pg@8 && npm cache clean --force
COPY app.mjs ./

# The image's user `node`, by number, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
EXPOSE 3000 4790
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:4790/readyz').then((r) => process.exit(r.ok ? 0 : 1))"]
# Start Node.js directly: a shell in between would not pass SIGTERM on.
CMD ["node", "app.mjs"]
