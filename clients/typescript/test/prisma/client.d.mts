// The types of client.mjs.

export { PrismaPg } from "@prisma/adapter-pg";
export { PrismaClient } from "@prisma/client";
