import { svelte } from '@sveltejs/vite-plugin-svelte'
import { defineConfig } from 'vite'

// `npm run dev` shows the console of the broker at MILLRACE_SERVER.
const broker = {
  target: process.env.MILLRACE_SERVER ?? 'http://127.0.0.1:7440',
  changeOrigin: false,
}

export default defineConfig({
  base: './',
  plugins: [svelte()],
  build: {
    outDir: '../dist',
    emptyOutDir: true,
    target: ['chrome123', 'firefox120', 'safari17.5'],
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    // Names without digests: a committed bundle changes in place. The broker sends entity tags.
    rolldownOptions: {
      output: {
        entryFileNames: '[name].js',
        chunkFileNames: '[name].js',
        assetFileNames: '[name][extname]',
        // A few large files compress better than many small ones.
        codeSplitting: {
          groups: [
            { name: 'shell', tags: ['$initial'] },
            {
              name: 'editor',
              test: /node_modules\/(@codemirror|@lezer|@marijn|crelt|style-mod|w3c-keyname)|editor\/codemirror/,
              includeDependenciesRecursively: false,
            },
            { name: 'shared', minShareCount: 2 },
            {
              name: 'pages',
              test: /pages\/(change|link|plugin|schedule|subscription|topics|topology|queues)/i,
            },
            { name: 'messages', test: /pages\/(queue|topic)[./]/i },
            { name: 'operations', test: /pages\/(access|alarm|cluster)/i },
          ],
        },
      },
    },
  },
  server: {
    port: 7710,
    strictPort: true,
    proxy: { '/v1': broker, '/metrics': broker, '/readyz': broker },
  },
})
