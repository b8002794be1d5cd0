import semver from 'semver';

export default () => semver.maxSatisfying(['1.2.3', '1.4.0', '2.0.0'], '^1.2');
