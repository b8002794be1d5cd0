// Says so if the process ends before its events are sent. Nothing can wait at that point.

const warnings = new Set<() => void>()

function warnAll(): void {
  for (const warn of warnings) warn()
}

/** One listener serves all clients, and only while one of them has events. */
export function warnAtExit(warn: () => void): void {
  if (!warnings.size) process.on('exit', warnAll)
  warnings.add(warn)
}

export function cancelWarningAtExit(warn: () => void): void {
  warnings.delete(warn)
  if (!warnings.size) process.off('exit', warnAll)
}
