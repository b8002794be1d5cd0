// The alarms that fire now, which every page counts beside the navigation.
import type { Schemas } from './api/client'

class Firing {
  items = $state.raw<Schemas['AlarmState'][]>([])
  /** Whether the first request has ended, with or without success. */
  isLoaded = $state(false)
}

export const firing = new Firing()
