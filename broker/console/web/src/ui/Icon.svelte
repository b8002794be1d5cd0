<script lang="ts" module>
  const paths = {
    overview: 'M1.5 8.5h3L7 3.5l3 9 2-4h2.5',
    changes: 'M3 2h10v12H3zM6 6.3h4M8 4.3v4M6 11.2h4',
    topology: 'M2 8h3M11 3.5h3M11 12.5h3M5 8c3.5 0 2.5-4.5 6-4.5M5 8c3.5 0 2.5 4.5 6 4.5',
    topics:
      'M8 7.2v.01M5.3 4.9a4 4 0 0 0 0 5.2M10.7 4.9a4 4 0 0 1 0 5.2M3.2 2.9a7 7 0 0 0 0 9.2M12.8 2.9a7 7 0 0 1 0 9.2',
    queues: 'M2.5 3h11v3h-11zM2.5 10h11v3h-11zM5 8h6',
    links: 'M2.5 5h11M11 2.5L13.5 5 11 7.5M2.5 11h11M5 8.5L2.5 11 5 13.5',
    schedules: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 4.8V8l2.2 1.4',
    alarms: 'M3.5 12h9M4.5 12V7.2a3.5 3.5 0 0 1 7 0V12M8 2.2v1.5M6.8 14h2.4',
    plugins: 'M8 1.8l5.5 3v6.4L8 14.2l-5.5-3V4.8zM2.7 5L8 8l5.3-3M8 8v6',
    cluster:
      'M6.3 3.7a1.7 1.7 0 1 0 3.4 0 1.7 1.7 0 1 0-3.4 0M2 12a1.7 1.7 0 1 0 3.4 0A1.7 1.7 0 1 0 2 12M10.6 12a1.7 1.7 0 1 0 3.4 0 1.7 1.7 0 1 0-3.4 0M7.2 5.3l-2.7 5.2M8.8 5.3l2.7 5.2M5.6 12h4.8',
    access: 'M10.2 2.3a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7M7.7 8.3L2.5 13.5M4.6 11.4l1.6 1.6',
    search: 'M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.3 10.3l3.2 3.2',
    plus: 'M8 3.5v9M3.5 8h9',
    close: 'M4 4l8 8M12 4l-8 8',
    right: 'M6 3.5L10.5 8 6 12.5',
    down: 'M3.5 6L8 10.5 12.5 6',
    menu: 'M2.5 4.5h11M2.5 8h11M2.5 11.5h11',
    pause: 'M5.5 3.5v9M10.5 3.5v9',
    play: 'M5 3.2v9.6L12.5 8z',
    dark: 'M13.3 9.6A5.6 5.6 0 1 1 6.4 2.7a4.5 4.5 0 0 0 6.9 6.9',
    light:
      'M8 5.2a2.8 2.8 0 1 0 0 5.6 2.8 2.8 0 0 0 0-5.6M8 1.5v1M8 13.5v1M1.5 8h1M13.5 8h1M3.4 3.4l.7.7M11.9 11.9l.7.7M3.4 12.6l.7-.7M11.9 4.1l.7-.7',
    alert: 'M8 2.2l6.2 11H1.8zM8 6.5v3M8 11.4v.01',
    info: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 7.6v3.2M8 5.2v.01',
    check: 'M3 8.5l3.2 3.2L13 4.8',
    send: 'M14 2L7 9M14 2L9.6 14 7 9 2 6.4z',
    back: 'M3 6.5h7a3.5 3.5 0 0 1 0 7H6M6 3.5l-3 3 3 3',
    edit: 'M10.8 2.8l2.4 2.4-7.7 7.7-3 .6.6-3z',
    copy: 'M5.5 5.5h8v8h-8zM3.5 10.5h-1v-8h8v1',
    docs: 'M8 4.2C6.8 3.2 5 2.8 2.5 2.8v9.4c2.5 0 4.3.4 5.5 1.4 1.2-1 3-1.4 5.5-1.4V2.8C11 2.8 9.2 3.2 8 4.2M8 4.2v9.4',
    language: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M2 8h12M8 2c-3.3 3-3.3 9 0 12 3.3-3 3.3-9 0-12',
    webhook: 'M1.5 8H10M7.5 5.5L10 8l-2.5 2.5M8.5 2.5h5v11h-5',
    schema:
      'M6 2.5C3.5 2.5 5.5 8 2.5 8c3 0 1 5.5 3.5 5.5M10 2.5c2.5 0 .5 5.5 3.5 5.5-3 0-1 5.5-3.5 5.5',
    user: 'M8 2.3a2.7 2.7 0 1 0 0 5.4 2.7 2.7 0 0 0 0-5.4M2.8 13.7a5.2 5.2 0 0 1 10.4 0',
  }

  export type IconName = keyof typeof paths
</script>

<script lang="ts">
  let { name, size = 16 }: { name: IconName; size?: number } = $props()
</script>

<svg viewBox="0 0 16 16" width={size} height={size} aria-hidden="true">
  <path d={paths[name]} />
</svg>

<style>
  svg {
    flex: none;
    fill: none;
    stroke: currentColor;
    stroke-width: 1.4;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
</style>
